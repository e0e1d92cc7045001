"""Declares an access rule that no other module knows, and prints how ood treats it.

It runs in a process of its own, because settings are declared on import.
"""

import json
from typing import Annotated

from ood.model.settings import privacy
from ood.model.settings.key import Key, Restriction
from ood.model.values.kinds import TEXT

RULE = Key(TEXT, "", for_proxy=True, proxied=True, in_project=True, restriction=Restriction.APP)


class WithCountry(privacy.PrivacySettings, frozen=True, kw_only=True):
    country: Annotated[str, RULE] = ""


def precautions(country: str) -> dict[str, bool]:
    """Return which precautions ood takes for an app with this value of the rule."""
    from ood.cluster.store.codec import _encode_app
    from ood.control.settings.provenance import with_coming_access_rules
    from ood.model.access.changes import admits_more, opened_access_warnings
    from ood.model.access.tightening import tighten_value
    from ood.model.document import App, Document, to_plain
    from ood.model.settings.cloning import COPIED
    from ood.proxy.assetindex import AssetIndex
    from ood.proxy.rules.app_rules import AppRules
    from ood.proxysupervisor.assets.tracker import _rules_in_force

    app, plain = App(country=country), App(cwd="/srv", script="a.js", port=3001)
    document, assets = Document(apps={"shop": app, "api": App(part_of="shop")}), AssetIndex()
    assets.converge(document)
    coming = App(country=country, origins={"country": "ood.json"})
    found = {
        "covers components": document.inherits_access_rules("api"),
        "checks components' clients": AppRules("shop", app).checks_client,
        "takes no shortcut": not AppRules("shop", app).uniform,
        "keeps files from shared caches": "shop" in assets.restricted,
        "withholds earlier assets": _rules_in_force(document)["shop"],
        "closes older members": b"maintenance" in _encode_app(app),
        "reaches clones": COPIED & to_plain(app).keys(),
        "applies before a switch": with_coming_access_rules("shop", plain, coming).country,
        "refuses passthrough": not tighten_value(app, "tls", "passthrough"),
        "refuses error pages": not tighten_value(app, "errorPages.403", "secret.html"),
        "reports its removal": opened_access_warnings(document, document.with_app("shop", App())),
        "distrusts another value": admits_more(app, App(country="fr")),
    }
    return {name: bool(value) for name, value in found.items()}


if __name__ == "__main__":
    privacy.PrivacySettings = WithCountry
    print(json.dumps([precautions("de"), precautions("")]))
