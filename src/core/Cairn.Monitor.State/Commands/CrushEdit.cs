using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Crush.Mapping;
using Cairn.Maps;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>Runs an edit of the CRUSH hierarchy, and then checks what it would do to the pools. Every edit goes through here.</summary>
internal static class CrushEdit
{
    /// <summary>
    /// This limit for all pools together is about a second, during which the monitors do nothing else. Sound rules need far less.
    /// </summary>
    private const long WorkMax = 3L * CrushMapper.WorkMax;

    public static ChangeResult Apply(Draft draft, bool force, string done, Action<CrushEditor> edit)
    {
        CrushEditor editor = draft.EditCrush();
        edit(editor);
        return Store(draft, editor.ToMap(), force, done);
    }

    /// <summary>Stores a CRUSH map. It is refused if a pool could then place fewer copies than it wants, and fewer than now.</summary>
    public static ChangeResult Store(Draft draft, CrushMap crush, bool force, string done)
    {
        if (draft.Rules >= Rules.CheckedEdits)
        {
            crush.Validate();
        }

        OsdMap next = draft.Map with { Crush = crush };
        long spent = 0;
        foreach (Pool pool in force && draft.Rules < Rules.Operations ? [] : draft.Map.Pools.Values)
        {
            // Too few places can be forced. Too much work can't: it would stop the monitors.
            if (FewerPlaces(draft, next, pool, ref spent) is { } why && !force)
            {
                return ChangeResult.Refused(ErrorCode.PlacementImpossible, why) with { WasCostly = spent > CrushMapper.WorkMax };
            }

            if (spent > WorkMax && draft.Rules >= Rules.Operations)
            {
                string slow = $"the CRUSH rules take too long to find the places of all pools, as far as '{pool.Name}'";
                return ChangeResult.Refused(
                    ErrorCode.CrushMapTooComplex, $"{slow}: they have too many tries or steps") with { WasCostly = true };
            }
        }

        draft.Map = next;
        return ChangeResult.Ok(done);
    }

    private static string? FewerPlaces(Draft draft, OsdMap after, Pool pool, ref long spent)
    {
        int places = PlacesFor(after, pool, draft.Rules, ref spent);
        return places < pool.Size && places < PlacesFor(draft.Map, pool, draft.Rules, ref spent)
            ? $"pool '{pool.Name}' wants {pool.Size} copies, but its CRUSH rule could then place {places}; force it if that is meant"
            : null;
    }

    private static int PlacesFor(OsdMap map, Pool pool, uint rules, ref long spent)
    {
        if (!map.Crush.Rules.TryGetValue(pool.CrushRule, out CrushRule? rule))
        {
            return 0;
        }

        int places = PoolLimits.CopiesPlaceable(map, rule, pool.Size, rules, pool.Id, out long work);
        spent += work;
        return places;
    }
}
