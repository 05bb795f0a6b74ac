using Cairn.Cli.Shell;
using Cairn.Cli.Volumes;
using Cairn.Dev;

namespace Cairn.Cli.Commands;

/// <summary>`cairn web`.</summary>
internal static class WebCommands
{
    public static Command Create() =>
        Group(
            "web",
            "Set up the web console, and log in to it.",
            DefineSetup(),
            DefineAccess(
                "allow",
                "Allow a client to log in. A client.web-NAME needs this only if it has the capability 'allow *'.",
                isAllowed: true
            ),
            DefineAccess("deny", "Undo 'cairn web allow', and end the client's sessions.", isAllowed: false),
            DefineLogin()
        );

    private static Command DefineSetup() =>
        Define(
            "setup",
            "Create the client of the service cairn-web, and its certificate for this host. Can be repeated.",
            Texts(
                "--host NAME",
                "Name or address under which browsers reach the console. Can be repeated. Default: this host's name."
            ),
            LocalPath("--output-dir DIR", "Directory for the certificate. Default: the configured TLS directory."),
            SetUpAsync
        );

    private static Task SetUpAsync(Invocation cli, string[] hosts, string? directory) =>
        cli.ShowAsync(cli.Admin.Web.SetUpAsync(hosts, directory, cli.Token), static certificate =>
            [$"the certificate of {certificate.Entity} is in {certificate.TlsDirectory}"]
        );

    private static Command DefineLogin() =>
        Define(
            "login",
            "Print a link that logs a browser in once, within ten minutes.",
            Text("url", "Address of the console. Default: that of the dev cluster, or port 7443 of this host.")
                .Optional(),
            Text(
                "--user CLIENT",
                "Log in as another client, which needs no certificate. Requires the mon capability 'allow *'."
            ),
            CreateLoginLinkAsync
        );

    private static Task CreateLoginLinkAsync(Invocation cli, string? url, string? user)
    {
        url ??= DevClusterDiscovery.FindWebUrl(cli.Admin);
        return cli.ShowAsync(cli.Admin.Web.CreateLoginLinkAsync(url, user, cli.Token), static link => [link.Url]);
    }

    private static Command DefineAccess(string name, string description, bool isAllowed) =>
        Define(name, description, Text("client", "Client name, for example client.admin."), (cli, client) =>
            SetAllowedAsync(cli, client, isAllowed)
        );

    private static async Task SetAllowedAsync(Invocation cli, string client, bool isAllowed)
    {
        await cli.Admin.Web.SetAllowedAsync(client, isAllowed, cli.Token);

        string verb = isAllowed ? "can" : "cannot";
        await VolumeCommands.Show(cli, $"{client} {verb} log in to the console");
    }
}
