/** The login form of a cluster that requires authentication. */
import { Component, h } from "preact";
import { logIn } from "./api";
import { Problem } from "./text";

export class Login extends Component<Record<string, never>, { problem: string }> {
  override state = { problem: "" };

  private submit = async (event: Event): Promise<void> => {
    event.preventDefault();
    const form = new FormData(event.target as HTMLFormElement);
    const [token, user] = [String(form.get("token")).trim(), String(form.get("user")).trim()];
    if (token === "" && user === "") {
      this.setState({ problem: "Enter a user name and password, or a token." });
      return;
    }
    try {
      await logIn(token !== "" ? { token } : { user, password: String(form.get("password")) });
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
          User name
          <input name="user" autocomplete="username" />
        </label>
        <label>
          Password
          <input name="password" type="password" autocomplete="current-password" />
        </label>
        <label>
          Or a token{" "}
          <span class="dim">
            from <code>annal token make</code> or <code>annald --print-connection</code>
          </span>
          <input name="token" type="password" autocomplete="off" />
        </label>
        <button type="submit" class="main">
          Log in
        </button>
        <Problem text={this.state.problem} />
      </form>
    );
  }
}
