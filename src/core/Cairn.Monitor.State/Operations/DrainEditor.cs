using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Commands;

namespace Cairn.Monitor.State.Operations;

/// <summary>
/// Makes the map changes that move data off the OSDs of an operation, and undoes them if the operation is canceled. The
/// previous CRUSH weight of each OSD, and whether it was in, are saved in the operation's targets.
/// </summary>
/// <remarks>
/// With a CRUSH weight of zero, data moves only once. An OSD that is only marked out still contributes to its host's
/// weight, and data would move again when it is removed. That is what a replacement wants, because the new disk takes
/// the same place.
/// </remarks>
internal static class DrainEditor
{
    /// <summary>Starts to drain the OSDs of an operation that has not been stored yet.</summary>
    public static void Begin(Draft draft, OperationRecord operation, OperationStart start)
    {
        // A replacement normally keeps its CRUSH weight, because the new disk takes the same place.
        bool keepsCrushWeight = start.Kind == OperationKind.Replace && !start.ZeroWeight;
        if (!keepsCrushWeight)
        {
            ZeroCrushWeights(draft, operation);
        }

        // A plain drain leaves its OSDs in, so upmap entries could keep PGs on them.
        OsdId[] osds = OperationTable.GetOsds(draft.Map, operation);
        if (operation.Kind == OperationKind.Drain)
        {
            RemoveUpmapsTo(draft, osds);
            return;
        }

        MarkOut(draft, operation, osds);
    }

    /// <summary>Restores the CRUSH weights of the targets, and marks in those that the operation marked out.</summary>
    public static void Undo(Draft draft, OperationTarget[] targets)
    {
        // A weight that an administrator has set in the meantime is kept.
        OperationTarget[] stillZero =
        [
            .. targets.Where(target => target.HasCrushWeight && draft.Map.Crush.Tree.GetWeight(target.Osd) == 0),
        ];
        SetCrushWeights(draft, stillZero, static target => target.CrushWeight);

        foreach (OperationTarget target in targets)
        {
            if (target.WasIn)
            {
                OsdStateHandler.MarkIn(draft, new OsdIn { Osds = { target.Osd } });
            }
        }
    }

    /// <summary>Marks an operation's OSDs out, and remembers which were in, so that canceling can undo that.</summary>
    private static void MarkOut(Draft draft, OperationRecord operation, OsdId[] osds)
    {
        // A target that was inherited from an earlier operation may have the flag already.
        foreach (OperationTarget target in operation.Targets)
        {
            target.WasIn |= draft.GetOsd(new OsdId(target.Osd))!.In;
        }

        if (osds.Length > 0)
        {
            OsdOut markOut = new() { Osds = { osds.Select(static osd => osd.Value) } };
            OsdStateHandler.MarkOut(draft, markOut);
        }
    }

    private static void ZeroCrushWeights(Draft draft, OperationRecord operation)
    {
        List<OperationTarget> weighted = [];
        foreach (OperationTarget target in operation.Targets)
        {
            uint weight = draft.Map.Crush.Tree.GetWeight(target.Osd) ?? 0;
            if (weight > 0)
            {
                target.CrushWeight = weight;
                weighted.Add(target);
            }
        }

        SetCrushWeights(draft, weighted, static _ => 0);
    }

    /// <summary>
    /// Removes the upmap entries that target these OSDs. Such an entry would keep a PG on an OSD that is in, whatever
    /// its weight.
    /// </summary>
    private static void RemoveUpmapsTo(Draft draft, OsdId[] osds)
    {
        OsdMap map = draft.Map;
        IEnumerable<PgId> pinnedPgs = map
            .PgUpmapItems.Where(entry => entry.Value.Any(pair => osds.Contains(pair.To)))
            .Select(static entry => entry.Key);
        draft.Map = map with { PgUpmapItems = map.PgUpmapItems.RemoveRange(pinnedPgs) };
    }

    private static void SetCrushWeights(
        Draft draft,
        IReadOnlyList<OperationTarget> targets,
        Func<OperationTarget, uint> getWeight
    )
    {
        if (targets.Count == 0)
        {
            return;
        }

        CrushEditor editor = new(draft.Map.Crush);
        foreach (OperationTarget target in targets)
        {
            string name = draft.Map.Crush.Tree.GetName(target.Osd);
            editor.Reweight(name, getWeight(target));
        }

        draft.Map = draft.Map with { Crush = editor.ToMap() };
    }
}
