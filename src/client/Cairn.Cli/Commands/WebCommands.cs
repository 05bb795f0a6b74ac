using Cairn.Cli.Shell;
using Cairn.Cli.Volumes;

namespace Cairn.Cli.Commands;

/// <summary>`cairn web`.</summary>
internal static class WebCommands
{
    public static Command Create() =>
        Group(
            "web",
            "Set up the web console, and log in to it.",
            Define(
                "setup",
                "Create the client of the service cairn-web, and its certificate for this host. Can be repeated.",
                Texts(
                    "--host NAME",
                    "Name or address under which browsers reach the console. Can be repeated. Default: this host's name."
                ),
                LocalPath("--output-dir DIR", "Directory for the certificate. Default: the configured TLS directory."),
                (cli, hosts, directory) =>
                    cli.ShowAsync(cli.Admin.Web.SetUpAsync(hosts, directory, cli.Token), static c =>
                        [$"the certificate of {c.Entity} is in {c.TlsDirectory}"]
                    )
            ),
            DefineAccess(
                "allow",
                "Allow a client to log in. A client.web-NAME needs this only if it has the capability 'allow *'.",
                true
            ),
            DefineAccess("deny", "Undo 'cairn web allow', and end the client's sessions.", false),
            Define(
                "login",
                "Print a link that logs a browser in once, within ten minutes.",
                Text("url", "Address of the console. Default: that of the dev cluster, or port 7443 of this host.")
                    .Optional(),
                Text(
                    "--user CLIENT",
                    "Log in as another client, which needs no certificate. Requires the mon capability 'allow *'."
                ),
                (cli, url, user) =>
                    cli.ShowAsync(cli.Admin.Web.CreateLoginLinkAsync(url, user, cli.Token), static link => [link.Url])
            )
        );

    private static Command DefineAccess(string name, string description, bool isAllowed) =>
        Define(name, description, Text("client", "Client name, for example client.admin."), async (cli, client) =>
        {
            await cli.Admin.Web.SetAllowedAsync(client, isAllowed, cli.Token);
            await VolumeCommands.Show(cli, $"{client} {(isAllowed ? "can" : "cannot")} log in to the console");
        });
}
