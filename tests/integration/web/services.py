"""The page's view of balancer services, with real connections through the userspace relay."""

from __future__ import annotations

import socket
from contextlib import closing
from typing import TYPE_CHECKING

from tests.support.ports import free_ports
from tests.support.webpage import WebPageCase

if TYPE_CHECKING:
    from playwright.sync_api import Locator

CONNECTIONS = 3


class Services(WebPageCase):
    """Services can be created and changed on the page, which shows their traffic."""

    def listener(self) -> int:
        """Return the port of a server that accepts connections but never responds."""
        (port,) = free_ports(1)
        self.addCleanup(socket.create_server(("127.0.0.1", port)).close)
        return port

    def row(self, section: Locator, text: str) -> Locator:
        return section.locator("tbody tr", has_text=text)

    def test_service_can_be_added_edited_and_removed(self) -> None:
        """A service can be added, edited and removed, and shows server health and connections."""
        up, (down, self.l4_port) = self.listener(), free_ports(2)
        self.show("#/services")
        self.page.get_by_text("No load-balanced services yet").wait_for()
        self.button("Add service").click()
        self.dialog().get_by_label("Address").fill("127.0.0.1")
        self.dialog().get_by_label("Port").fill(str(self.l4_port))
        self.dialog().get_by_label("Health check").select_option("TCP connection")
        self.button("Add", self.dialog()).click()
        self.addCleanup(self.service.run, "lb", "remove-service", f"tcp-127_0_0_1-{self.l4_port}")
        section = self.page.locator("section", has_text=f"tcp-127_0_0_1-{self.l4_port}")
        section.get_by_text("No servers yet").wait_for()
        section.get_by_text("the least busy server · tcp check every 5 s").wait_for()
        for port in (up, down):
            self.button(f"Add a server to tcp-127_0_0_1-{self.l4_port}").click()
            self.dialog().get_by_label("Address").fill("127.0.0.1")
            self.dialog().get_by_label("Port").fill(str(port))
            self.button("Add", self.dialog()).click()
            self.row(section, f"127.0.0.1:{port}").wait_for()
        self.row(section, f"127.0.0.1:{down}").get_by_text("down").wait_for()
        self.row(section, f"127.0.0.1:{down}").get_by_text("the connection was refused").wait_for()
        self.row(section, f"127.0.0.1:{up}").get_by_text("online").wait_for()
        for _ in range(CONNECTIONS):
            with closing(socket.create_connection(("127.0.0.1", self.l4_port))):
                pass
        connections = self.row(section, f"127.0.0.1:{up}").locator("[data-label=Connections]")
        connections.get_by_text(str(CONNECTIONS), exact=True).wait_for()
        self.button(f"Weight of 127.0.0.1:{up}").click()
        self.dialog().get_by_label("Weight").fill("7")
        self.button("Change", self.dialog()).click()
        self.row(section, f"127.0.0.1:{up}").get_by_text("7", exact=True).wait_for()
        self.button(f"Change tcp-127_0_0_1-{self.l4_port}").click()
        scheduler = self.dialog().get_by_label("Connections go to")
        scheduler.select_option("each server in turn")
        self.button("Change", self.dialog()).click()
        section.get_by_text("each server in turn · tcp check every 5 s").wait_for()
        self.row(section, f"127.0.0.1:{up}").get_by_text("7", exact=True).wait_for()
        self.button(f"Remove 127.0.0.1:{down}").click()
        self.button("Remove", self.dialog()).click()
        self.row(section, f"127.0.0.1:{down}").wait_for(state="detached")
        self.button(f"Remove tcp-127_0_0_1-{self.l4_port}").click()
        self.button("Remove", self.dialog()).click()
        section.wait_for(state="detached")
        self.page.get_by_text("No load-balanced services yet").wait_for()
