using Cairn.Cli.Shell;
using Cairn.Hosting.Wire;

namespace Cairn.Cli.Osds;

/// <summary>What `cairn osd ops --past` shows: operations that took long, slowest first.</summary>
internal sealed record PastOpsView(ulong ThresholdMs, IReadOnlyList<PastOpsView.PastOp> Ops)
{
    /// <param name="QueuedMs">The part of <paramref name="TookMs"/> that passed before its PG took it.</param>
    internal sealed record PastOp(
        long ArrivedUnixMs, ulong TookMs, ulong QueuedMs, string Request, string Client, string Pgid, string Object, string Steps,
        string Outcome);

    /// <exception cref="CliException">The OSD keeps no such list.</exception>
    public static PastOpsView Of(ListOpsReply reply) => reply.HistoryThresholdMs == 0
        ? throw new CliException(ErrorCode.UpgradeRequired, "this OSD runs an older program, which keeps no past operations")
        : new(
            reply.HistoryThresholdMs,
            [
                .. reply.Ops.Select(static o =>
                    new PastOp(o.ArrivedUnixMs, o.AgeMs, o.QueuedMs, o.Request, o.Client, o.Pg, o.Object, o.Steps, o.State)),
            ]);

    public void Write(TextWriter output)
    {
        TextTable table = new TextTable("ARRIVED", "TOOK", "QUEUED", "CLIENT", "PG", "OBJECT", "STEPS", "OUTCOME").Right(1, 2);
        foreach (PastOp op in Ops)
        {
            table.Add(
                Units.Timestamp(op.ArrivedUnixMs), Time(op.TookMs), Time(op.QueuedMs), op.Client, op.Pgid, op.Object, op.Steps, op.Outcome);
        }

        table.Write(output);
        output.WriteLine($"{Ops.Count} ops that took {Time(ThresholdMs)} or more: the newest, and the slowest since the OSD started");
    }

    private static string Time(ulong ms) => Units.Number(ms / 1000.0, "0.000") + "s";
}
