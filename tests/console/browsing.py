"""The console in Chromium, as a person uses it."""

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager

from playwright.sync_api import Browser, Locator, expect, sync_playwright

from console.consoles import PATIENCE_S
from support.harness import REPOSITORY, ChronikBroker

AXE = REPOSITORY / "features/console/web/node_modules/axe-core/axe.min.js"
# Chromium asks no host of its maker.
FLAGS = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update"]
PHONE = {"viewport": {"width": 360, "height": 720}, "color_scheme": "dark"}

expect.set_options(timeout=PATIENCE_S * 1_000)


@contextmanager
def chromium(path: str) -> Iterator[Browser]:
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=path, args=FLAGS)
        yield browser
        browser.close()


class Person:
    """One window. It notes what must never happen: an error of a script, a breach of the policy, another host."""

    def __init__(self, browser: Browser, server: ChronikBroker, **options):
        self.origin = f"http://127.0.0.1:{server.metrics_port}"
        self.context = browser.new_context(
            **{"viewport": {"width": 1280, "height": 800}, "timezone_id": "UTC"} | options
        )
        self.context.set_default_timeout(PATIENCE_S * 1_000)
        self.page = self.context.new_page()
        self.mishaps: list[str] = []
        self.page.on("pageerror", lambda error: self.mishaps.append(str(error)))
        self.page.on(
            "console",
            lambda it: it.type == "error" and "Failed to load" not in it.text and self.mishaps.append(it.text),
        )
        self.page.on("request", lambda it: it.url.startswith(f"{self.origin}/") or self.mishaps.append(it.url))
        self.dialog = self.page.get_by_role("dialog")

    def open(self, path: str = "") -> None:
        self.page.goto(f"{self.origin}/#/{path}")

    def click(self, name: str) -> None:
        """A button of the open dialog, or else of the page."""
        place = self.dialog if self.dialog.count() else self.page
        place.get_by_role("button", name=name, exact=True).click()

    def follow(self, name: str) -> None:
        self.page.get_by_role("link", name=name, exact=True).first.click()

    def fill(self, **fields: str) -> None:
        """By the beginning of their labels."""
        for label, text in fields.items():
            self.page.locator("label", has_text=label.replace("_", " ")).locator("input, textarea").first.fill(text)

    def sees(self, text: str, place: Locator | None = None) -> None:
        expect(place or self.page.locator("main")).to_contain_text(text)

    def rows(self, table: str) -> Locator:
        return self.page.get_by_role("table", name=table, exact=True).locator("tbody tr")

    def records(self) -> Locator:
        return self.page.locator(".records summary")

    def check_page(self) -> None:
        """axe-core finds nothing serious, nothing scrolls sideways, and no markup has become an element.

        CHRONIK_SCREENSHOTS names a folder that gets a picture of each page.
        """
        if folder := os.environ.get("CHRONIK_SCREENSHOTS"):
            self.page.screenshot(path=f"{folder}/{time.monotonic():.1f}.png", full_page=True)
        if not self.page.evaluate("'axe' in window"):
            self.page.evaluate(AXE.read_text() + ";0")
        found = self.page.evaluate("axe.run({resultTypes: ['violations'], preload: false}).then(it => it.violations)")
        serious = [it for it in found if it["impact"] in ("serious", "critical")]
        assert not serious, [(it["id"], [node["html"] for node in it["nodes"]]) for it in serious]
        assert self.page.evaluate("document.documentElement.scrollWidth <= innerWidth"), self.page.url
        assert self.page.locator("main img, main script").count() == 0
        assert "Chronik" in self.page.title()

    def check_both_widths(self) -> None:
        """The same on a phone, and then at the size of this window."""
        for size in (PHONE["viewport"], self.page.viewport_size):
            self.page.set_viewport_size(size)
            self.check_page()


def find(person: Person, mode: str, **fields: str) -> None:
    person.click(mode)
    person.fill(**fields)
    person.click("Find")
