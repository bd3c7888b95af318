import { render } from "preact";

import { App } from "./app/App";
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

const place = document.getElementById("console");
if (place !== null) render(<App />, place);
