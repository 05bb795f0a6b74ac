using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Action = Cairn.Maps.Commands.Command.ActionOneofCase;

namespace Cairn.Monitor.State.Safety;

/// <summary>What a command would do now.</summary>
/// <param name="Refusal">Why it would be refused, or null.</param>
/// <param name="After">The resulting map, which is the current one if the command would be refused.</param>
public sealed record CommandPreview(string? Refusal, OsdMap After, int MovedPgs = 0, long MovedBytes = 0)
{
    /// <summary>The code of the refusal, or null.</summary>
    public ErrorCode? Code { get; init; }
}

/// <summary>
/// Runs a command's safety check and applies it to a draft, so that a preview cannot disagree with the command.
/// </summary>
public static class CommandPreviewer
{
    /// <summary>Whether a command is cheap to apply, and has an effect that a preview can describe.</summary>
    public static bool Supports(Command command) =>
        command.ActionCase
            is Action.OperationStart
                or Action.OsdMaintenance
                or Action.OsdIn
                or Action.OsdOut
                or Action.PoolCreate
                or Action.PoolSet;

    /// <summary>
    /// Returns what a command would do without changing the state: why it would be refused, or else the resulting map
    /// and the amount of data that would move.
    /// </summary>
    public static CommandPreview Preview(MonitorState state, Command command, ClusterObservation seen)
    {
        // The safety check fills in fields of the command, so it gets a copy.
        Command copy = new(command) { Id = WireGuid.Write(Guid.Empty) };
        OsdMap before = state.Map!;
        ChangeResult? refusal = SafetyPolicy.Check(state, new Change { Command = copy }, seen);
        if (refusal is not null)
        {
            return new CommandPreview(refusal.Message, before) { Code = refusal.Code };
        }

        Draft draft = new(state, before, new Limits(), state.ActiveFeatureLevel);
        ChangeResult result = CommandDispatcher.ApplyAsTrial(draft, copy);
        if (result.Status != CommandStatus.Ok)
        {
            return new CommandPreview(result.Message, before) { Code = result.Code };
        }

        // A new pool has no data to move.
        if (copy.PoolCreate is not null)
        {
            return new CommandPreview(Refusal: null, draft.Map);
        }

        return PreviewMovement(before, draft.Map, FindReplacedOsd(copy), seen.Pgs);
    }

    private static OsdId? FindReplacedOsd(Command command)
    {
        OperationStart? start = command.OperationStart;
        if (start is { Kind: OperationKind.Replace } && start.Osds.Count == 1)
        {
            return new OsdId(start.Osds[0]);
        }

        return null;
    }

    /// <summary>Adds up the PGs and the bytes that would be copied if one map followed another.</summary>
    /// <param name="replaced">The OSD whose disk is being replaced, or null.</param>
    private static CommandPreview PreviewMovement(
        OsdMap before,
        OsdMap after,
        OsdId? replaced,
        IReadOnlyList<PgView> pgs
    )
    {
        Func<PgId, OsdId[]> getEventualOsdsBefore = SafetyPolicy.GetEventualPlacement(before);
        Func<PgId, OsdId[]> getEventualOsdsAfter = SafetyPolicy.GetEventualPlacement(after);
        int movedPgs = 0;
        long movedBytes = 0;
        foreach (PgView view in pgs)
        {
            Pool pool = before.Pools[view.Pg.Pool];
            int copies = CountNewCopies(pool, getEventualOsdsBefore(view.Pg), getEventualOsdsAfter(view.Pg), replaced);
            if (copies == 0)
            {
                continue;
            }

            long bytes = copies * GetBytesPerCopy(pool, view);
            movedPgs++;
            movedBytes = checked(movedBytes + bytes);
        }

        return new CommandPreview(Refusal: null, after, movedPgs, movedBytes);
    }

    /// <summary>
    /// Returns the size of a replica of a PG, or of one shard in an erasure-coded pool. It is 0 if the PG has not been
    /// reported.
    /// </summary>
    private static long GetBytesPerCopy(Pool pool, PgView view)
    {
        long pgBytes = (long)(view.Stat?.Bytes ?? 0);

        // A replicated pool has no data shards.
        return pgBytes / Math.Max(1, pool.DataShards);
    }

    /// <summary>Counts the replicas or shards of a PG that have to be copied to their OSDs.</summary>
    private static int CountNewCopies(Pool pool, OsdId[] oldOsds, OsdId[] newOsds, OsdId? replaced)
    {
        int copies = 0;
        for (int position = 0; position < newOsds.Length; position++)
        {
            // A shard moves whenever its position does, but replicas are interchangeable.
            OsdId osd = newOsds[position];
            int oldPosition = Array.IndexOf(oldOsds, osd);
            bool hasMoved = pool.DataShards > 0 ? oldPosition != position : oldPosition < 0;

            // The data of a replaced disk is copied even if its PGs stay where they are.
            if (hasMoved || osd == replaced)
            {
                copies++;
            }
        }

        return copies;
    }
}
