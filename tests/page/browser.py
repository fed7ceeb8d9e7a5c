"""A browser without a window that looks at the page of a node."""

import os
import time

from firefox import Marionette
from selenium import webdriver
from selenium.common.exceptions import NoAlertPresentException
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.by import By

ARGUMENTS = (
    *("--headless=new", "--disable-gpu", "--disable-dev-shm-usage"),
    *(["--no-sandbox"] if os.geteuid() == 0 else []),  # Chromium's sandbox does not start as root
    # Keep Chromium from contacting other hosts.
    *("--disable-background-networking", "--disable-component-update", "--disable-sync", "--no-first-run"),
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
)
PATIENCE_SECONDS = 60
# The web UI gives up on a request within seconds and drops its data, but a busy machine can stall for longer.
WAIT_FOR_RESPONSES = """{
    const send = fetch;
    window.fetch = (path, init) => {
        const isLive = path.startsWith("v1/subscribe") && location.hash.startsWith("#/live");
        if (isLive) return send(path, init); // its signal ends the subscription
        const isCall = path.startsWith("v1/") && init.body;
        const body = isCall ? JSON.stringify({...JSON.parse(init.body), timeout_ms: 30000}) : init.body;
        return send(path, {...init, body, signal: null});
    };
}"""


class Browser:
    def __init__(self, width=1300, height=900, arguments=(), zone=None, firefox=False, patient=True):
        """`zone` is a time zone. Only Chromium takes `arguments`, and `patient`, which lifts the web UI's timeouts."""
        environment = {"TZ": zone} if zone else {}
        if firefox:
            self.driver = webdriver.Remote(Marionette(environment), options=webdriver.FirefoxOptions())
        else:
            options = webdriver.ChromeOptions()
            for argument in (*ARGUMENTS, *arguments):
                options.add_argument(argument)
            options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
            service = Service("/usr/bin/chromedriver", env={**os.environ, **environment})
            self.driver = webdriver.Chrome(options=options, service=service)
            if patient:
                self.driver.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", {"source": WAIT_FOR_RESPONSES})
        self.driver.set_window_size(width, height)

    def close(self):
        self.driver.quit()

    def open(self, node, view="", scheme="http"):
        self.driver.get("about:blank")
        self.driver.get(f"{scheme}://{node.address}/{view}")

    def all(self, selector):
        return self.driver.find_elements(By.CSS_SELECTOR, selector)

    def text(self, selector="main"):
        return " ".join(element.text for element in self.all(selector))

    def click(self, selector: str) -> None:
        """Clicks the first match, once it exists and nothing that is still loading can move it."""

        def clicked() -> bool:
            if self.all(".loading"):
                return False
            self.all(selector)[0].click()
            return True

        self.wait_for(selector, clicked)

    def question(self):
        """Returns the open confirmation dialog, or None."""
        try:
            return self.driver.switch_to.alert
        except NoAlertPresentException:
            return None

    def overflow(self):
        """Returns by how many pixels the page is wider than the window."""
        return self.driver.execute_script(
            "return document.documentElement.scrollWidth - document.documentElement.clientWidth"
        )

    def wait_for(self, what, condition):
        """The first true value of condition()."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while time.monotonic() < deadline:
            try:
                value = condition()
            except Exception:  # the page is drawn anew meanwhile
                value = None
            if value:
                return value
            time.sleep(0.1)
        raise AssertionError(f"not seen: {what}. The page shows: {self.text('body')[:2000]}")

    def complaints(self):
        """What the browser says of scripts, but for answers that are errors on purpose."""
        return [
            entry["message"]
            for entry in self.driver.get_log("browser")
            if entry["level"] == "SEVERE" and "Failed to load resource" not in entry["message"]
        ]
