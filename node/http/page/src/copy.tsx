/** A button that copies text to the clipboard. */
import { Component, h } from "preact";

const FEEDBACK_MS = 2000;

/** Works on plain HTTP, where browsers do not provide navigator.clipboard. Returns true on success. */
function copyWithCommand(text: string): boolean {
  const provide = (event: ClipboardEvent): void => {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
  };
  const focused = document.activeElement as HTMLElement | null;
  const field = document.createElement("textarea"); // some browsers copy only if something is selected
  field.className = "hidden";
  field.value = " ";
  (focused?.parentElement ?? document.body).append(field);
  field.select();
  field.addEventListener("copy", provide);
  const isCopied = document.execCommand("copy");
  field.remove();
  focused?.focus();
  return isCopied;
}

async function copy(text: string): Promise<boolean> {
  try {
    await navigator.clipboard.writeText(text);
    return true;
  } catch {
    return copyWithCommand(text);
  }
}

/** `what` names the text for screen readers and the tooltip. A function is called only when the button is pressed. */
export class Copy extends Component<{ what: string; text: string | (() => string) }, { feedback: string }> {
  override state = { feedback: "" };
  private timer = 0;

  override componentWillUnmount(): void {
    window.clearTimeout(this.timer);
  }

  private press = async (): Promise<void> => {
    const { text } = this.props;
    const isCopied = await copy(typeof text === "string" ? text : text());
    this.setState({ feedback: isCopied ? "Copied" : "Copying was blocked" });
    window.clearTimeout(this.timer);
    this.timer = window.setTimeout(() => this.setState({ feedback: "" }), FEEDBACK_MS);
  };

  override render(): JSX.Element {
    const title = `Copy the ${this.props.what}`;
    return (
      <button type="button" class="copy" title={title} aria-label={title} aria-live="polite" onClick={this.press}>
        {this.state.feedback || "Copy"}
      </button>
    );
  }
}
