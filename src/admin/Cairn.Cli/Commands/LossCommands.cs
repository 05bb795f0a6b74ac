using Cairn.Admin.Losses;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Commands;

/// <summary>`cairn loss`.</summary>
internal static class LossCommands
{
    public static Command Create() =>
        Group(
            "loss",
            "List, accept and acknowledge losses of data.",
            DefineList(),
            DefineAccept(),
            DefineAcknowledge()
        );

    private static Command DefineList() =>
        Define("ls", "List the losses that have not been acknowledged, and what they affect.", static cli =>
            cli.ShowAsync(cli.Admin.Losses.ListAsync(cli.Token), FormatReport)
        );

    private static Command DefineAccept() =>
        Define(
            "accept",
            "Give up the data that incomplete PGs are waiting for, so that they can serve I/O again.",
            Texts("pg", "PG IDs from 'cairn health detail', for example 1.2f."),
            Confirm("Confirm that the data is permanently lost, even if a lost OSD returns later."),
            static (cli, pgs, confirm) => cli.ShowAsync(cli.Admin.Losses.AcceptAsync(pgs, confirm, cli.Token))
        );

    private static Command DefineAcknowledge() =>
        Define(
            "ack",
            "Acknowledge accepted losses, so that they are no longer reported.",
            Value<uint>("epoch", "The epoch that 'cairn loss ls' shows. Later losses are still reported."),
            static (cli, epoch) => cli.ShowAsync(cli.Admin.Losses.AcknowledgeAsync(epoch, cli.Token))
        );

    private static IEnumerable<string> FormatReport(LossReport report)
    {
        if (report.Pgs.Count == 0)
        {
            return ["no data is known to be lost"];
        }

        IEnumerable<string> table = TextTable.Format("PG|POOL|LOST", report.Pgs, static pg =>
            [pg.Pgid, pg.Pool, pg.Lost]
        );
        return [.. table, $"run 'cairn loss ack {report.Epoch}' once you have restored what you need"];
    }
}
