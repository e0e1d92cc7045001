"""SvelteKit with the adapters for Node and for static files."""

from ood.detect.core.framework import Directory, Framework, Output, Server, Site

framework = Framework(
    name="sveltekit",
    title="SvelteKit",
    packages=("@sveltejs/kit",),
    build=("vite", "build"),
    # adapter-auto selects the Node adapter if it detects a Google Cloud buildpack.
    build_env={"GCP_BUILDPACKS": "1"},
    out=Directory("build", ("svelte.config",), "out"),
    outputs=(
        # Otherwise it assumes that all requests use HTTPS, and rejects forms sent over HTTP.
        Output(
            "{out}/handler.js",
            Server("{out}/index.js", env={"PROTOCOL_HEADER": "x-forwarded-proto"}),
        ),
        Output("build/200.html", Site("build", "200.html"), "as files"),
        Output("build/index.html", Site("build"), "as files"),
    ),
)
