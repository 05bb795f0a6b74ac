using Cairn.Admin.Web;
using Cairn.Cli.Shell;
using Cairn.Cli.Volumes;
using Cairn.Dev;

namespace Cairn.Cli.Commands;

/// <summary>`cairn web`.</summary>
internal static class WebCommands
{
    private static Parameter<string> Client => Text("client", "Client name, for example client.oncall.");

    public static Command Create() =>
        Group(
            "web",
            "Set up the web console, and log in to it.",
            DefineSetup(),
            DefineAllow(),
            DefineDeny(),
            DefineLogin()
        );

    private static Command DefineSetup() =>
        Define(
            "setup",
            "Create the client of the service cairn-web, and its certificates for this host. Can be repeated.",
            Texts(
                "--host NAME",
                "Name or address under which browsers reach the console. Can be repeated. "
                    + "Default: the present ones, or this host's name."
            ),
            LocalPath("--output-dir DIR", "Directory for the certificates. Default: the configured TLS directory."),
            SetUpAsync
        );

    private static Task SetUpAsync(Invocation cli, string[] hosts, string? directory) =>
        cli.ShowAsync(cli.Admin.Web.SetUpAsync(hosts, directory, cli.Token), FormatSetup);

    private static IEnumerable<string> FormatSetup(WebSetup setup)
    {
        string verb = setup.IsNew ? "created" : "kept";
        return
        [
            $"the certificate of {setup.Entity} is in {setup.TlsDirectory}",
            $"{verb} the HTTPS certificate {setup.HttpsCertificate} for {string.Join(", ", setup.Hosts)}",
            "It is self-signed. Accept it in your browser only if it has this SHA-256 fingerprint:",
            $"  {setup.Fingerprint}",
            "Start the service cairn-web. Then add an operator, and log in:",
            "  cairn auth add client.web-NAME mon 'profile operator'",
            "  cairn web login --user client.web-NAME",
        ];
    }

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

    private static Command DefineAllow() =>
        Define(
            "allow",
            "Allow a client to log in. A client.web-NAME can do so already, unless it has the capability 'allow *'.",
            Client,
            Flag(
                "--manage-access",
                "Also let the console add clients, change capabilities, create S3 keys and use the secrets of backup "
                    + "targets for this client, if the client itself can. Without this option, that is withdrawn."
            ),
            Confirm("Proceed even if the client is an administrator, whose rights the console's key then has."),
            AllowAsync
        );

    private static async Task AllowAsync(Invocation cli, string client, bool manageAccess, bool confirm)
    {
        await cli.Admin.Web.AllowAsync(client, manageAccess, confirm, cli.Token);

        string management = manageAccess ? "and can manage access there" : "but cannot manage access there";
        await VolumeCommands.Show(cli, $"{client} can log in to the console, {management}");
    }

    private static Command DefineDeny() =>
        Define("deny", "Undo 'cairn web allow', and end the client's sessions.", Client, DenyAsync);

    private static async Task DenyAsync(Invocation cli, string client)
    {
        await cli.Admin.Web.DenyAsync(client, cli.Token);
        await VolumeCommands.Show(cli, $"{client} cannot log in to the console");
    }
}
