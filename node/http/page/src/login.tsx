/** Where the cluster wants to know who asks. */
import { Component, h } from "preact";
import { logIn } from "./api";

export class Login extends Component<Record<string, never>, { problem: string }> {
  override state = { problem: "" };

  private submit = async (event: Event): Promise<void> => {
    event.preventDefault();
    const field = (event.target as HTMLFormElement).elements.namedItem("token") as HTMLInputElement;
    try {
      await logIn(field.value.trim());
      location.reload();
    } catch (error) {
      this.setState({ problem: (error as Error).message });
    }
  };

  override render(): JSX.Element {
    return (
      <form class="login" onSubmit={this.submit}>
        <h1>Log in</h1>
        <label>
          Token{" "}
          <span class="dim">
            from <code>annal token create</code> or <code>annald --print-connection</code>
          </span>
          <input name="token" type="password" autocomplete="current-password" />
        </label>
        <button type="submit" class="main">
          Log in
        </button>
        {this.state.problem && (
          <p class="problem" role="alert">
            {this.state.problem}
          </p>
        )}
      </form>
    );
  }
}
