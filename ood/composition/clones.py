"""Creates the service for clones and rehearsals."""

from __future__ import annotations

from functools import partial

from ood.composition.foundation import Foundation
from ood.control.clones.copying import Copier
from ood.control.clones.lifecycle import Lifecycle
from ood.control.clones.service import Clones
from ood.control.clones.unfinished import UnfinishedClones
from ood.control.controller import Controller
from ood.control.verification.home_page import ask_page


def make_clones(
    base: Foundation,
    controller: Controller,
    copier: Copier,
    unfinished: UnfinishedClones,
) -> Clones:
    lifecycle = Lifecycle(controller.deletion, copier, unfinished, base.retries)
    clones = Clones(controller, copier, lifecycle, partial(ask_page, base.reactor, base.clock))
    copier.deployments.rehearse = clones.before_migration
    return clones
