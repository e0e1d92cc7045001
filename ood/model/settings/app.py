"""All settings of an app: those that users set, and those that commands record."""

from collections.abc import Mapping
from typing import Annotated

from ood.model.apps import program
from ood.model.apps.recipes import APPLIED_RECIPE, AppliedRecipe
from ood.model.apps.site_port import OBSERVED_PORTS, ObservedPorts
from ood.model.http.rule_parsers import MAINTENANCE
from ood.model.http.rules import Maintenance
from ood.model.settings.key import Group, Holds, Key, Needs
from ood.model.settings.mail import MailSettings
from ood.model.values import kinds
from ood.model.values.names import APP, APPS, RELEASE
from ood.model.values.node_versions import NODE_CHOICE, NodeChoice


class AppSettings(MailSettings, frozen=True, kw_only=True):
    """All settings of an app: those that users set, and those that commands record.

    :ivar release: None if the app runs in ``cwd``.
    :ivar node_choice: None for the machine's own Node.
    :ivar answers: see :class:`~ood.model.deployment.release.DeployOrder`.
    :ivar origins: by key or ``KEY.ENTRY``: :data:`~ood.model.document.FOUND`, or the name of the
        app's own file.
    """

    maintenance: Annotated[
        Maintenance | None,
        Key(
            MAINTENANCE,
            "Message and retry time shown in maintenance mode.",
            holds=Holds.NAMES,
            set_by="ood maintenance",
            needs=Needs.NOTHING,
            for_proxy=True,
            proxied=True,
        ),
    ] = None
    running: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether the app is started.",
            set_by="ood start and ood stop",
            needs=Needs.NOTHING,
            for_proxy=True,
        ),
    ] = False
    release: Annotated[
        str | None,
        Key(
            RELEASE,
            "The current release.",
            holds=Holds.NAMES,
            set_by="ood deploy and ood rollback",
            needs=Needs.RESTART,
        ),
    ] = None
    installed: Annotated[
        str | None,
        Key(
            RELEASE,
            "The release that was last installed in the app's checkout.",
            holds=Holds.NAMES,
            set_by="ood deploy and ood rollback",
            needs=Needs.NOTHING,
        ),
    ] = None
    node_choice: Annotated[
        NodeChoice | None,
        Key(
            NODE_CHOICE,
            "The Node.js version in use, and the file or setting that requires it.",
            holds=Holds.NAMES,
            set_by="ood config -s node",
            needs=Needs.RESTART,
        ),
    ] = None
    access_id: Annotated[
        str,
        Key(
            kinds.TEXT,
            "Identifies the app to the users and tokens that are limited to it.",
            holds=Holds.NAMES,
            set_by="ood user add and ood token add",
            needs=Needs.NOTHING,
        ),
    ] = ""
    answers: Annotated[
        Mapping[str, str],
        Key(
            program.TEXTS,
            "Answers to the questions that ood asked about the source code.",
            holds=Holds.LOCATION,
            set_by="ood init and ood deploy",
            needs=Needs.NOTHING,
            shape=True,
        ),
    ] = {}
    recipe: Annotated[
        AppliedRecipe | None,
        Key(
            APPLIED_RECIPE,
            "The files and values that the app's recipe has supplied.",
            set_by="ood init and ood update --new-recipe",
            needs=Needs.NOTHING,
            shape=True,
        ),
    ] = None
    clone_of: Annotated[
        str | None,
        Key(
            APP,
            "The app that this app was cloned from.",
            holds=Holds.NAMES,
            set_by="ood clone",
            needs=Needs.NOTHING,
            for_proxy=True,
        ),
    ] = None
    cloned_secrets: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "False for a clone that was created without its original's secrets.",
            set_by="ood clone",
            needs=Needs.NOTHING,
        ),
    ] = True
    cloned_source: Annotated[
        str,
        Key(
            kinds.TEXT,
            "Digest of the source and ref that a clone inherited from its original.",
            holds=Holds.NAMES,
            set_by="ood clone",
            needs=Needs.NOTHING,
        ),
    ] = ""
    former_names: Annotated[
        tuple[str, ...],
        Key(
            APPS,
            "Previous names of the app, recorded by ood rename. Their paths still lead to the "
            "app's files, so no other app can use these names.",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            for_proxy=True,
            group=Group.ADDRESSES,
            stays=True,
        ),
    ] = ()
    observed_ports: Annotated[
        ObservedPorts | None,
        Key(
            OBSERVED_PORTS,
            "The ports that the app listens on besides PORT, and which of them gets the visitors.",
            holds=Holds.NAMES,
            set_by="ood start",
            needs=Needs.NOTHING,
        ),
    ] = None
    origins: Annotated[
        Mapping[str, str],
        Key(
            program.TEXTS,
            "Where each value that no user has set came from.",
            holds=Holds.NAMES,
            set_by="ood deploy",
            needs=Needs.NOTHING,
        ),
    ] = {}
