using Cairn.Cli.Shell;
using Cairn.Hosting.Wire;

namespace Cairn.Cli.Osds;

/// <summary>The output of `cairn osd ops --historic`: completed slow operations, slowest first.</summary>
internal sealed record HistoricOpsView(ulong ThresholdMs, IReadOnlyList<HistoricOpsView.HistoricOp> Ops)
{
    /// <param name="QueuedMs">The part of <paramref name="TookMs"/> that the operation spent queued before its PG started it.</param>
    internal sealed record HistoricOp(
        long ArrivedUnixMs, ulong TookMs, ulong QueuedMs, string Request, string Client, string Pgid, string Object, string Steps,
        string Outcome);

    /// <exception cref="CliException">The OSD does not keep an operation history.</exception>
    public static HistoricOpsView From(ListOpsReply reply) => reply.HistoryThresholdMs == 0
        ? throw new CliException(ErrorCode.UpgradeRequired, "this OSD is running an older release that does not keep an operation history")
        : new(
            reply.HistoryThresholdMs,
            [
                .. reply.Ops.Select(static o =>
                    new HistoricOp(o.ArrivedUnixMs, o.AgeMs, o.QueuedMs, o.Request, o.Client, o.Pg, o.Object, o.Steps, o.State)),
            ]);

    public void Write(TextWriter output)
    {
        TextTable table = new TextTable("ARRIVED", "DURATION", "QUEUED", "CLIENT", "PG", "OBJECT", "STEPS", "OUTCOME").AlignRight(1, 2);
        foreach (HistoricOp op in Ops)
        {
            table.AddRow(
                UnitFormatter.FormatTimestamp(op.ArrivedUnixMs), FormatDuration(op.TookMs), FormatDuration(op.QueuedMs), op.Client, op.Pgid,
                op.Object, op.Steps, op.Outcome);
        }

        table.Write(output);
        output.WriteLine(
            $"{Ops.Count} ops that took at least {FormatDuration(ThresholdMs)} (the most recent, and the slowest since the OSD started)");
    }

    private static string FormatDuration(ulong ms) => UnitFormatter.FormatNumber(ms / 1000.0, "0.000") + "s";
}
