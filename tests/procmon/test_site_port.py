"""The choice of the server for visitors, from one worker to the next."""

from twisted.trial.unittest import SynchronousTestCase

from ood.procmon.site_port import LESSONS_MAX, PortHistory, SiteChoice
from ood.procmon.upgrade import ListeningServer

PORT = 3001


def servers(*ports):
    """Return servers on all addresses; on loopback for negative numbers."""
    return [ListeningServer(0, abs(port), public=port > 0) for port in ports]


class SiteChoiceTests(SynchronousTestCase):
    def setUp(self):
        self.saved = []
        self.history = PortHistory(None, self.saved.append)

    def site(self, *ports, had_time=True, has_finished=True, is_first=True):
        choice = SiteChoice(self.history, [PORT], {"80", "81", "82", "9464"}, is_first=is_first)
        choice.had_time, choice.has_finished = had_time, has_finished
        choice.choose(servers(*ports))
        choice.remember(servers(*ports))
        return choice.port

    def test_only_the_first_worker_on_a_hard_coded_port_has_to_wait(self):
        found = [self.site(-80, had_time=had_time) for had_time in (False, True, False)]
        self.assertEqual(found, [0, 80, 80])

    def test_server_that_ran_beside_the_site_never_takes_its_place(self):
        self.site(9464, PORT)
        self.history = PortHistory(self.saved[-1], self.saved.append)  # as after a reboot
        self.assertEqual(self.site(9464), 0)

    def test_choice_stays_when_a_server_is_added(self):
        self.site(-80)
        self.assertEqual(self.site(9464, -80), 80)

    def test_settings_can_move_the_site_and_back_but_not_to_loopback(self):
        found = [self.site(80), self.site(81), self.site(-82), self.site(80, had_time=False)]
        self.assertEqual(found, [80, 81, 0, 80])

    def test_site_leaves_port_only_in_a_worker_that_has_finished_starting(self):
        found = [self.site(PORT), self.site(80, has_finished=False), self.site(80)]
        self.assertEqual(found, [PORT, 0, 80])

    def test_new_server_does_not_stand_in_for_a_site_that_never_listens(self):
        self.assertEqual([self.site(80), self.site(9555)], [80, 0])

    def test_app_that_picks_a_random_port_can_restart(self):
        self.assertEqual([self.site(40000), self.site(50000, has_finished=False)], [40000, 50000])

    def test_workers_can_add_their_number_to_the_port(self):
        self.site(-PORT)
        self.assertEqual(self.site(-PORT - 1, is_first=False), PORT + 1)

    def test_upgrade_keeps_the_server_that_has_the_visitors(self):
        for recorded, expected in ((0, 80), (81, 81)):
            choice = SiteChoice(self.history, [PORT], is_first=True)
            choice.resume(recorded, servers(-80, 81))
            choice.choose(servers(-80, 81))
            self.assertEqual(choice.port, expected)

    def test_worker_cannot_keep_rewriting_the_configuration(self):
        choice = SiteChoice(self.history, [PORT], is_first=True)
        for port in range(1, 100):
            choice.choose(servers(PORT, port))
            choice.remember(servers(PORT, port))
        self.assertEqual(len(self.saved), LESSONS_MAX)
