"""What the tests with PostGIS share."""

from ood.databases.postgres.extensions import SHARED_FILES

_IS_INSTALLED = any(SHARED_FILES.glob("*/extension/postgis.control"))
NO_POSTGIS = None if _IS_INSTALLED else "PostGIS (apt install postgresql-postgis)"
OWN_SRID = (
    "INSERT INTO spatial_ref_sys (srid, proj4text) VALUES (990001, '+proj=longlat +datum=WGS84')"
)
