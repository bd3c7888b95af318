import { Choice } from "../parts/fields";
import { Dialog } from "../parts/Dialog";
import { preferences, prefer } from "./preferences";
import { PAGE_LETTERS } from "./shortcuts";

const SHORTCUTS: [title: string, keys: [keys: string, does: string][]][] = [
  [
    "Everywhere",
    [
      ["?", "this page"],
      ...Object.entries(PAGE_LETTERS).map(([letter, page]): [string, string] => [
        `g ${letter}`,
        `open ${page}`,
      ]),
      ["Esc", "close a dialog"],
    ],
  ],
  ["Load", [["p", "pause or resume"]]],
  [
    "Keys",
    [
      ["/", "search"],
      ["↑ ↓ Page Home End", "move in the list"],
      ["Enter or →", "open a folder or a key"],
      ["← or Backspace", "go up one folder"],
      ["n", "new key"],
      ["e", "edit the value"],
      ["h", "history of the key"],
      ["r", "reload the list"],
    ],
  ],
  [
    "Editor",
    [
      ["Ctrl F", "search in the value"],
      ["Esc, then Tab", "leave the editor"],
    ],
  ],
];

interface HelpProps {
  onClose: () => void;
}

export function Help({ onClose }: HelpProps) {
  return (
    <Dialog title="Keyboard" onClose={onClose}>
      <div class="dialog-body">
        {SHORTCUTS.map(([title, keys]) => (
          <section key={title}>
            <h3>{title}</h3>
            <dl class="shortcuts">
              {keys.map(([key, does]) => (
                <div key={key}>
                  <dt>
                    <kbd>{key}</kbd>
                  </dt>
                  <dd>{does}</dd>
                </div>
              ))}
            </dl>
          </section>
        ))}
      </div>
    </Dialog>
  );
}

const IDLE_MINUTES = ["5", "15", "60", "240"] as const;

/** What a person chooses for this browser. */
export function Settings({ onClose }: HelpProps) {
  const { theme, zone, idleMinutes } = preferences.value;
  const idle = IDLE_MINUTES.find((minutes) => minutes === String(idleMinutes)) ?? "15";
  return (
    <Dialog title="Settings" onClose={onClose}>
      <div class="dialog-body">
        <Choice
          label="Colours"
          value={theme}
          options={[
            ["system", "System"],
            ["light", "Light"],
            ["dark", "Dark"],
          ]}
          onChange={(value) => prefer({ theme: value })}
        />
        <Choice
          label="Times"
          value={zone}
          options={[
            ["local", "Local"],
            ["utc", "UTC"],
          ]}
          onChange={(value) => prefer({ zone: value })}
        />
        <Choice
          label="Sign out after inactivity of"
          value={idle}
          options={[
            ["5", "5 minutes"],
            ["15", "15 minutes"],
            ["60", "1 hour"],
            ["240", "4 hours"],
          ]}
          onChange={(value) => prefer({ idleMinutes: Number(value) })}
        />
      </div>
    </Dialog>
  );
}
