using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Wire;
using Action = Cairn.Maps.Commands.Command.ActionOneofCase;

namespace Cairn.Monitor.State.Safety;

/// <summary>What a command would do now.</summary>
/// <param name="Refusal">Why it would be refused, or null.</param>
/// <param name="After">The resulting map, which is the current one if the command would be refused.</param>
public sealed record CommandPreview(string? Refusal, OsdMap After, int MovedPgs = 0, long MovedBytes = 0);

/// <summary>
/// Runs a command's safety check and applies it to a draft, so that a preview cannot disagree with the command.
/// </summary>
public static class CommandPreviewer
{
    /// <summary>The commands that are cheap to apply, and whose effect the result can describe.</summary>
    public static bool Supports(Command command) =>
        command.ActionCase
            is Action.OperationStart
                or Action.OsdMaintenance
                or Action.OsdIn
                or Action.OsdOut
                or Action.PoolCreate
                or Action.PoolSet;

    public static CommandPreview Preview(MonitorState state, Command command, ClusterObservation seen)
    {
        (OsdMap before, command) = (state.Map!, new Command(command) { Id = WireGuid.Write(Guid.Empty) });
        Draft draft = new(state, before, new Limits(), state.ActiveFeatureLevel);
        ChangeResult result = SafetyPolicy.Check(state, new() { Command = command }, seen)
            ?? CommandDispatcher.Apply(draft, command, "");
        if (result.Status != CommandStatus.Ok)
        {
            return new(result.Message, before);
        }

        (Func<PgId, OsdId[]> was, Func<PgId, OsdId[]> will) = (
            SafetyPolicy.GetEventualPlacement(before),
            SafetyPolicy.GetEventualPlacement(draft.Map)
        );

        // The data of a replaced disk is copied even if its PGs stay where they are.
        int? replaced = command.OperationStart is { Kind: OperationKind.Replace, Osds: [var id] } ? id : null;

        // A shard moves whenever its position does, but replicas are interchangeable.
        (int Copies, long Bytes)[] moves =
        [
            .. from view in command.PoolCreate is null ? seen.Pgs : []
            let shards = before.Pools[view.Pg.Pool].DataShards
            let old = was(view.Pg)
            let copies = will(view.Pg)
                .Where(
                    (osd, i) =>
                        osd.Value == replaced || (shards > 0 ? Array.IndexOf(old, osd) != i : !old.Contains(osd))
                )
                .Count()
            where copies > 0
            select (copies, (long)((view.Stat?.Bytes ?? 0) + (view.Stat?.SnapshotBytes ?? 0)) / Math.Max(1, shards)),
        ];
        return new(null, draft.Map, moves.Length, moves.Sum(static m => m.Copies * m.Bytes));
    }
}
