import { render } from "preact";

import { App } from "./app/App";
import { readInvitation } from "./model/fragment";
import "./styles/base.css";
import "./styles/parts.css";
import "./styles/dialogs.css";
import "./styles/tables.css";
import "./styles/frame.css";
import "./styles/pages.css";
import "./styles/load.css";
import "./styles/key-pane.css";
import "./styles/past.css";
import "./styles/keys.css";

const invitation = readInvitation(location.hash);
// The secret must not stay in the address bar, nor in the history.
if (invitation !== null) history.replaceState(null, "", location.pathname);

// A link that is opened in a tab with this page changes only what is behind `#`.
addEventListener("hashchange", () => {
  if (readInvitation(location.hash) !== null) location.reload();
});

const place = document.getElementById("console");
if (place !== null) render(<App invitation={invitation} />, place);
