using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Status;

/// <summary>`cairn status`: shows an overview of the cluster.</summary>
internal static class StatusCommand
{
    public static Command Create()
    {
        Command command = new("status", "Show an overview of the cluster's status.") { Aliases = { "-s" } };
        return command.WithAction(async (cli, cancellationToken) =>
        {
            StatusRequest request = new() { CertificateExpiryUnixMs = cli.Monitors.CertificateExpiryUnixMs };
            StatusReply reply = await cli.Monitors.CallAsync((m, options) => m.StatusAsync(request, options), cancellationToken);
            StatusView view = StatusView.From(reply);
            cli.Show(view, view.Write);
        });
    }
}
