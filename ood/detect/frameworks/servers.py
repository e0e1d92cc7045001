"""Server frameworks that need more than a start file."""

from ood.detect.core.framework import GENERAL, Directory, Framework, Output, Server

nest = Framework(
    name="nest",
    title="NestJS",
    packages=("@nestjs/core",),
    build=("nest", "build"),
    builder="@nestjs/cli",
    out=Directory("dist", ("tsconfig",), "outDir"),
    outputs=(
        Output("{out}/main.js", Server("{out}/main.js")),
        Output("{out}/src/main.js", Server("{out}/src/main.js")),
        Output("{out}/apps/*/main.js", Server("{out}/apps/*/main.js")),
    ),
)
adonis = Framework(
    name="adonis",
    title="AdonisJS",
    packages=("@adonisjs/core",),
    build=("node", "ace", "build", "--ignore-ts-errors"),
    outputs=(
        Output(
            "build/bin/server.js",
            Server(
                "build/bin/server.js",
                env={"HOST": "127.0.0.1", "LOG_LEVEL": "info"},  # it has no defaults
                writes=("build/tmp/", "build/storage/"),
            ),
        ),
        Output(  # up to version 5
            "build/server.js",
            Server("build/server.js", env={"HOST": "127.0.0.1"}, writes=("build/tmp/",)),
        ),
    ),
)
nx = Framework(
    name="nx-node",
    title="Node.js with Nx",
    packages=("@nx/node", "@nrwl/node"),
    outputs=tuple(Output(one, Server(one)) for one in ("dist/*/main.js", "dist/apps/*/main.js")),
    rank=GENERAL,
)
strapi = Framework(
    name="strapi",
    title="Strapi",
    packages=("@strapi/strapi",),
    build=("strapi", "build"),
    outputs=(
        Output(
            "config",
            Server(
                "{bin:@strapi/strapi}",
                args=("start",),
                writes=(".tmp", "public/uploads"),
                makes_database=True,
            ),
        ),
    ),
)
keystone = Framework(
    name="keystone",
    title="Keystone",
    packages=("@keystone-6/core",),
    build=("keystone", "build"),
    outputs=(Output(".keystone", Server("{bin:@keystone-6/core}", args=("start",))),),
)
