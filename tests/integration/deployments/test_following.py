"""Following release tags, npm versions and the paths of a monorepo."""

from tests import FOR_REGISTRY
from tests.integration.deployments.test_push_and_overlap import NAME, RepositoryCase
from tests.support.apps import require_registry
from tests.support.ood import wait_until


class FollowingTests(RepositoryCase):
    speed = 20

    def ood(self, *arguments):
        done = self.service.run(*arguments)
        text = done.stdout + done.stderr
        self.assertEqual(done.returncode, 0, text)
        return " ".join(text.split())

    def release(self, tag):
        self.commit(tag)
        self.git("tag", "-am", tag, tag)

    def test_app_goes_from_a_pinned_tag_to_following_releases_and_never_back(self):
        self.release("v2.9.0")
        plan = self.ood("plan", f"file://{self.source}")
        self.assertIn("ref main", plan)
        self.assertIn("--ref 'v*'", plan)
        self.init("v2.9.0")
        self.release("v2.10.0")
        self.release("v3.0.0-rc.1")
        self.assertIn("--ref v2.10.0", self.ood("update", NAME))
        self.assertIn("v2.10.0 is available", self.ood("status"))
        self.assertIn("no stable release", self.service.run("deploy", NAME, "--ref", "v3*").stderr)
        self.ood("deploy", NAME, "--ref", "v*")
        self.git("tag", "-d", "v2.10.0")
        self.assertIn("older than", self.ood("update", NAME))
        self.assertIn("v*, now at v2.10.0", self.ood("status", NAME))

    def test_schedule_deploys_a_new_tag_and_respects_a_rollback(self):
        self.release("v1.0.0")
        self.init("v*")
        self.release("v1.1.0")
        self.ood("config", "-a", NAME, "-s", "minimumReleaseAge", "1s")
        self.ood("config", "-a", NAME, "-s", "updateSchedule", "* * * * * *")
        self.ood("start", NAME)
        wait_until(lambda: self.page() == "v1.1.0", "the update", seconds=150)
        wait_until(lambda: self.service.run("rollback", NAME).returncode == 0, "the rollback")
        self.assertIn("it skips v1.1.0", self.ood("status", NAME))
        (key := self.source.parent / "key").write_text("a key that is long enough")
        self.ood("backup", "--to", str(key.parent / "backups"), "--key-file", str(key))
        self.ood("delete", NAME, "--purge", "--yes")
        self.ood("restore", NAME, "--yes")
        self.ood("plan", NAME)
        self.assertIn("it skips v1.1.0", self.ood("status", NAME))
        self.assertEqual(self.page(), "v1.0.0")

    def test_only_changes_to_the_paths_since_the_deployed_commit_are_deployed(self):
        (self.source / "web").mkdir()
        (self.source / "web/a.txt").write_text("1")
        self.commit("first")
        self.init()
        self.ood("config", "-a", NAME, "-s", "deployPaths", "./web/,*.lock")
        self.commit("elsewhere")
        self.assertIn("nothing has changed in", self.ood("update", NAME))
        (self.source / "web/a.txt").write_text("2")
        for command in ("update", "deploy"):
            self.commit(f"before {command}")
            last = self.commit(command)
            self.ood(command, NAME)
            self.assertIn(last[:10], self.ood("status", NAME))

    def test_pinned_npm_package_reports_a_newer_version_and_takes_a_range(self):
        require_registry()
        env = [f"--env={name}={value}" for name, value in FOR_REGISTRY.items()]
        self.ood("init", NAME, "npm:servor@4.0.0", *env)
        self.assertIn(f"ood deploy {NAME} --ref 4.0.2", self.ood("status", NAME))
        self.assertRegex(self.ood("status", NAME), r"version:? 4\.0\.0")
        self.assertEqual(self.ood("config", "-a", NAME, "-g", "ref"), "4.0.0")
        said = self.ood("config", "-a", NAME, "-s", "updateSchedule", "weekly")
        for text in (said, self.ood("status", NAME)):
            self.assertRegex(text, f"no effect .* ood config -a {NAME} --unset ref")
        self.ood("config", "-a", NAME, "--unset", "ref")
        self.ood("update", NAME)
        self.assertIn("latest, now at 4.0.2", self.ood("status", NAME))
        self.ood("deploy", NAME, "--ref", "4.*")
        self.assertIn("4.*, now at 4.0.2", self.ood("status", NAME))
