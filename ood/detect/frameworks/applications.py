"""Apps from npm that ood has no recipe for."""

from ood.detect.core.application import FIRST, LAST, AnyApplication, application_of, only_program

any_application = AnyApplication("any-application", application_of, FIRST + 1)
installed = AnyApplication("installed-application", only_program, LAST)
