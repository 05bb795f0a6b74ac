using Cairn.Cli.Shell;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Pgs;

internal sealed record PgSummaryView(
    uint Epoch, uint Pgs, IReadOnlyDictionary<string, uint> PgStates, ulong Objects,
    ulong Bytes, ulong UsedBytes, ulong AvailableBytes, ulong CapacityBytes,
    ulong ObjectCopies, ulong ObjectsDegraded, ulong ObjectsMisplaced, ulong ObjectsUnfound)
{
    public static PgSummaryView From(StatusReply reply) => new(
        reply.Epoch, reply.Pgs, reply.PgStates.ToDictionary(s => s.State, s => s.Pgs),
        reply.Objects, reply.Bytes, reply.UsedBytes, reply.AvailableBytes,
        reply.CapacityBytes, reply.ObjectCopies, reply.ObjectsDegraded, reply.ObjectsMisplaced, reply.ObjectsUnfound);

    public void Write(TextWriter output)
    {
        string states = string.Join(", ", PgStates.Select(s => $"{s.Value} {s.Key}"));
        string line =
            $"{Pgs} pgs: {(states.Length > 0 ? states : "none")}; {UnitFormatter.FormatBytes(Bytes)} data, "
            + $"{UnitFormatter.FormatBytes(UsedBytes)} used, "
            + $"{UnitFormatter.FormatBytes(AvailableBytes)} / {UnitFormatter.FormatBytes(CapacityBytes)} avail";
        line += FormatRatio(ObjectsDegraded, ObjectCopies, "degraded") + FormatRatio(ObjectsMisplaced, ObjectCopies, "misplaced")
            + FormatRatio(
            ObjectsUnfound, Objects, "unfound");
        output.WriteLine(line);
    }

    private static string FormatRatio(ulong part, ulong total, string what) =>
        part == 0 ? "" : $"; {part}/{total} objects {what} ({UnitFormatter.FormatPercent(part, total)}%)";
}
