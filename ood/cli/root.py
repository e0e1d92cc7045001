"""The ``ood`` group, and the decorators that make commands with the common options."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import wraps
from inspect import iscoroutinefunction
from typing import Any, TypeVar

import click

from ood.cli.help import OodCommand, OodGroup
from ood.cli.session import Invocation, invocation_of

F = TypeVar("F", bound=Callable[..., Any])


COMPLETION_VARIABLE = "_OOD_COMPLETE"
"""Environment variable through which the shell requests completions."""


def _set_home(ctx: click.Context, _: click.Parameter, value: str | None) -> None:
    if value is not None:
        invocation = invocation_of(ctx)
        invocation.home = invocation.remote_home = value
        if invocation.is_by_url:  # an option wins over the environment
            invocation.host, invocation.is_by_url = None, False


def _set_host(ctx: click.Context, _: click.Parameter, value: str | None) -> None:
    if value is not None:
        invocation = invocation_of(ctx)
        invocation.host, invocation.is_by_url = value, False


def _set_json(ctx: click.Context, _: click.Parameter, value: bool) -> None:
    if value:
        invocation_of(ctx).output.json = True


def _accept_losses(ctx: click.Context, option: click.Parameter, values: tuple[str, ...]) -> None:
    losses = tuple(loss for value in values for loss in value.split(","))
    if not all(loss.isascii() and loss.isalnum() for loss in losses):
        raise click.BadParameter("it needs the IDs that an error has printed", ctx, option)
    if losses:
        invocation_of(ctx).accepted_losses += losses


def _show_version(ctx: click.Context, _: click.Parameter, value: bool) -> None:
    if value and not ctx.resilient_parsing:
        from ood import __version__

        click.echo(__version__)
        ctx.exit()


def common_options(function: F) -> F:
    """Decorate a command or group with the options that all of them have.

    Their parameters have unique names, so that a command may have its own ``host``.
    """
    home = click.option(
        "--home",
        "common_home",
        metavar="DIR",
        expose_value=False,
        callback=_set_home,
        help="State directory.  [env: OOD_HOME]",
    )
    host = click.option(
        "--host",
        "common_host",
        metavar="USER@SERVER",
        expose_value=False,
        callback=_set_host,
        help="Control ood on a remote server over SSH.",
    )
    as_json = click.option(
        "--json",
        "common_json",
        is_flag=True,
        expose_value=False,
        callback=_set_json,
        help="Print JSON.",
    )
    accept_loss = click.option(
        "--accept-loss",
        "common_losses",
        metavar="ID",
        multiple=True,
        hidden=True,  # only an error knows the ID, and it names the option
        expose_value=False,
        callback=_accept_losses,
    )
    return home(host(as_json(accept_loss(function))))


@click.group(
    cls=OodGroup,
    examples=(
        "ood init example.com https://github.com/me/site.git",
        "ood start example.com",
        "ood scale example.com 4",
        "ood status",
        "ood config --set httpPort 80",
        "ood config -a example.com -g port",
        "ood log example.com -f",
        "ood web",
        "ood help config",
    ),
    invoke_without_command=True,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
    options_metavar="",
    subcommand_metavar="[command]",
)
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_show_version,
    help="Show the version and exit.",
)
@common_options
@click.pass_context
def ood(ctx: click.Context) -> None:
    """Deploy, run and monitor Node.js apps."""
    if ctx.invoked_subcommand is None:
        click.echo(ctx.get_help())


def command(
    name: str, *examples: str, parent: click.Group = ood, **options: Any
) -> Callable[[Callable[..., Any]], OodCommand]:
    """Return a decorator that registers a function as an ``ood`` subcommand.

    A coroutine function is run with a :class:`CommandContext`, once the service is found. A plain
    one gets the :class:`Invocation`, so that it can check arguments or ask questions before that.

    :param examples: command lines to show in the help.
    :param options: passed on to click.
    """

    def decorate(function: Callable[..., Any]) -> OodCommand:
        @wraps(function)
        def call(invocation: Invocation, /, **given: object) -> None:
            if iscoroutinefunction(function):
                invocation.run(lambda session: function(session, **given))
            else:
                function(invocation, **given)

        created = parent.command(name, examples=examples, **options)(
            common_options(click.pass_obj(call))
        )
        assert isinstance(created, OodCommand)
        return created

    return decorate


def group(
    name: str,
    about: str,
    *examples: str,
    default: str = "",
    options: Sequence[Callable[[Any], Any]] = (),
) -> OodGroup:
    """Create and register an ``ood`` command that has subcommands, such as ``ood cert``.

    :param about: the help text.
    :param examples: command lines to show in the help.
    :param default: the default subcommand; without it, help is shown.
    :param options: option decorators of the default subcommand, which the group accepts too.
    """

    @ood.group(
        name,
        cls=OodGroup,
        help=about,
        examples=examples,
        invoke_without_command=True,
        options_metavar="",
        subcommand_metavar="[command]",
    )
    @common_options
    @click.pass_context
    def created(ctx: click.Context, /, **given: object) -> None:
        if ctx.invoked_subcommand is not None:
            if any(given.values()):
                raise click.UsageError(f"options go after {ctx.invoked_subcommand}")
            return
        if default:
            ctx.invoke(created.commands[default], **given)
        else:
            click.echo(ctx.get_help())

    for option in options:
        option(created)
    assert isinstance(created, OodGroup)
    return created
