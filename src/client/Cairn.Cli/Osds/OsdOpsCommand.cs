using System.CommandLine;
using System.Globalization;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Hosting.Wire;
using Cairn.Maps;

namespace Cairn.Cli.Osds;

/// <summary>`cairn osd ops`: lists an OSD's in-flight operations and their ages.</summary>
internal static class OsdOpsCommand
{
    public static Command Create()
    {
        Argument<OsdId> osd = ArgumentFactory.CreateOsdArgument();
        Option<bool> slow = new("--slow")
            { Description = "Show only operations older than osd_op_complaint_time. Such operations raise the SLOW_OPS health check." };
        Option<bool> historic = new("--historic") { Description = "Show completed slow operations instead of operations in flight." };
        return new Command("ops", "List the client operations in flight on an OSD, oldest first.")
        {
            osd, slow, historic,
        }.WithAction(async (cli, cancellationToken) =>
        {
            OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
            using OsdAdminClients admins = new(cli.Config, cli.Time);
            ListOpsReply reply = await admins.GetClient(map, cli.Get(osd)).ListOpsAsync(
                new ListOpsRequest { History = cli.Get(historic) }, deadline: admins.Deadline, cancellationToken: cancellationToken);
            if (cli.Get(historic))
            {
                HistoricOpsView history = HistoricOpsView.From(reply);
                cli.Show(history, history.Write);
                return;
            }

            OsdOpsView view = OsdOpsView.From(reply, onlySlow: cli.Get(slow));
            cli.Show(view, view.Write);
        });
    }
}

internal sealed record OsdOpsView(ulong ComplaintMs, IReadOnlyList<OsdOpsView.Op> Ops)
{
    internal sealed record Op(
        string Request, string Pgid, string Object, string Steps, string Client, string State, ulong AgeMs, bool Slow);

    public static OsdOpsView From(ListOpsReply reply, bool onlySlow) => new(
        reply.ComplaintMs,
        [
            .. reply.Ops
                .Select(o => new Op(o.Request, o.Pg, o.Object, o.Steps, o.Client, o.State, o.AgeMs, o.AgeMs >= reply.ComplaintMs))
                .Where(o => o.Slow || !onlySlow),
        ]);

    public void Write(TextWriter output)
    {
        TextTable table = new TextTable("AGE", "REQUEST", "CLIENT", "PG", "OBJECT", "STEPS", "STATE").AlignRight(0);
        foreach (Op op in Ops)
        {
            table.AddRow(
                UnitFormatter.FormatNumber(op.AgeMs / 1000.0, "0.000") + "s", op.Request, op.Client,
                op.Pgid, op.Object, op.Steps, op.Slow ? op.State + " (slow)" : op.State);
        }

        table.Write(output);
        output.WriteLine(string.Create(
            CultureInfo.InvariantCulture, $"{Ops.Count} ops, {Ops.Count(o => o.Slow)} slow (older than {ComplaintMs / 1000.0:0.###} s)"));
    }
}
