//! `top`: how the cluster is, on the whole terminal, until somebody presses `q`.

mod draw;
mod picture;

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use ratatui::crossterm::event::{self, Event, KeyCode, KeyModifiers};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::failure::CommandError;
use super::global::Global;
use picture::{Picture, Watcher};

/// The pause between two questions.
const ASK_EVERY: Duration = Duration::from_secs(2);
/// Keys that may wait.
const KEYS_MAX: usize = 16;

/// What somebody did at the terminal.
enum Input {
    Quit,
    /// The size changed.
    Redraw,
}

/// Shows the cluster until it is told to end.
pub(super) async fn run(global: &Global) -> Result<(), CommandError> {
    if !io::stdout().is_terminal() {
        let reason = "top requires a terminal; use 'chainfire status' instead";
        return Err(CommandError::Usage(reason.to_owned()));
    }
    let mut watcher = Watcher::connect(global).await?;
    // The first answer comes before the screen is taken: an error is then a line like any other.
    let mut shown = watcher.look().await?;
    let mut screen = ratatui::try_init()?;
    let mut inputs = read_inputs();
    let ended = loop {
        if let Err(error) = screen.draw(|frame| draw::draw(frame, &shown)) {
            break Err(error.into());
        }
        tokio::select! {
            input = inputs.recv() => match input {
                Some(Input::Redraw) => {}
                Some(Input::Quit) | None => break Ok(()),
            },
            next = next(&mut watcher) => shown = match next {
                Ok(next) => next,
                Err(error) => Picture { trouble: Some(error.explained(&global.rejections).line()), ..shown },
            },
        }
    };
    ratatui::try_restore()?;
    ended
}

async fn next(watcher: &mut Watcher<'_>) -> Result<Picture, CommandError> {
    sleep(ASK_EVERY).await;
    watcher.look().await
}

/// Reads keys on a thread of its own: there is no other way to wait for them. It ends with the process.
#[expect(clippy::disallowed_methods, reason = "a client has no supervisor")]
fn read_inputs() -> mpsc::Receiver<Input> {
    let (send, receive) = mpsc::channel(KEYS_MAX);
    std::thread::spawn(move || {
        while let Ok(event) = event::read() {
            let input = match event {
                Event::Key(key) => {
                    let ctrl_c = key.code == KeyCode::Char('c')
                        && key.modifiers.contains(KeyModifiers::CONTROL);
                    let quits = matches!(key.code, KeyCode::Char('q') | KeyCode::Esc);
                    (ctrl_c || quits).then_some(Input::Quit)
                }
                Event::Resize(..) => Some(Input::Redraw),
                _ => None,
            };
            if input.is_some_and(|input| send.blocking_send(input).is_err()) {
                return;
            }
        }
    });
    receive
}
