"""Apps that don't listen, and apps whose workers can't overlap, through the command line."""

from __future__ import annotations

import shutil
import socket
import threading

from twisted.trial.unittest import SynchronousTestCase

from tests.support.apps import SOURCES
from tests.support.http import Client
from tests.support.ood import RunningOod, wait_until
from tests.support.ports import free_ports


class SilentAppsTests(SynchronousTestCase):
    """One service runs all the apps."""

    def setUp(self) -> None:
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.service.start()

    def test_queue_worker_job_and_udp_app_lose_no_work(self) -> None:
        """A queue worker, a scheduled job and a UDP app all run without losing work."""
        self.check_worker()
        self.check_job()
        self.check_alone()

    def test_page_without_its_built_front_end_gets_a_warning(self) -> None:
        """A page whose front end wasn't built is online, with a warning that names the script."""
        page = '<div id=app></div><script src="here.js"></script><script src="app.js"></script>'
        (self.service.directory / "server.js").write_text(
            "require('http').createServer((request, response) => {"
            "response.statusCode = request.url === '/app.js' ? 404 : 200;"
            "response.setHeader('Content-Type', 'text/html');"
            f"response.end('{page}')}}).listen(process.env.PORT)"
        )
        self.service.ood("init", "blank", "--cwd", str(self.service.directory))
        self.assertIn("loads /app.js, which", self.service.ood("start", "blank"))
        self.assertEqual(self.service.json("status", "blank")["trouble"], [])

    def check_worker(self) -> None:
        """A queue worker stays online, and finishes its job before its successor starts."""
        service = self.service
        directory = service.directory / "queue"
        shutil.copytree(SOURCES / "queue", directory)
        service.ood("init", "queue", "--cwd", str(directory), "--worker")
        service.ood("start", "queue")
        (before,) = service.json("status", "queue")["workers"]
        service.ood("restart", "queue")
        (after,) = service.json("status", "queue")["workers"]
        self.assertEqual((after["state"], after["restarts"]), ("online", 0))
        self.assertNotEqual(before["pid"], after["pid"])
        log = service.ood("log", "queue")
        self.assertLess(log.index("done"), log.rindex("worker up"))

    def check_job(self) -> None:
        """A job's status shows its last outcome and its next run."""
        service = self.service
        (service.directory / "job.js").write_text("console.log('written')")
        times = ("--schedule", "0 4 * * *", "--timezone", "UTC")
        program = ("--cwd", str(service.directory), "--script", "job.js")
        service.ood("init", "report", *program, *times)
        self.assertIsNone(service.json("status", "report")["job"]["lastRun"])
        service.ood("start", "report")
        told = service.json("status", "report")
        self.assertEqual((told["state"], told["urls"]), ("scheduled", []))
        self.assertEqual(told["job"]["lastRun"]["outcome"], "succeeded")
        self.assertIn("T04:00:00+00:00", told["job"]["nextRun"])

    def check_alone(self) -> None:
        """An app with a UDP port restarts without losing requests or waiting for a stream."""
        service, answers, over = self.service, [], threading.Event()
        (port,) = free_ports(1)
        shutil.copytree(SOURCES / "udp", service.directory / "udp")
        service.add("udp", service.directory / "udp", "--env", f"UDP_PORT={port}")
        service.ood("config", "-a", "udp", "-s", "killTimeout", "10m")  # must never be reached
        stream = socket.create_connection(("127.0.0.1", service.http_port))
        self.addCleanup(stream.close)
        stream.sendall(b"GET /events HTTP/1.1\r\nHost: udp.localhost\r\n\r\n")
        self.assertIn(b"event-stream", stream.recv(4096))

        def visit() -> None:
            while not over.is_set():
                with Client(service.http_port, "udp.localhost") as client:
                    answers.append(client.ask().status)

        visitor = threading.Thread(target=visit)
        visitor.start()
        try:
            service.ood("restart", "udp")
        finally:
            over.set()
            visitor.join()
        self.assertEqual(set(answers), {200})
        wait_until(
            lambda: service.json("config", "-a", "udp", "-g", "overlap") is False, "it is kept"
        )
