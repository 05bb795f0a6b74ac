using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Crush.Mapping;
using Cairn.Maps;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// Applies an edit to the CRUSH hierarchy and checks its effect on the pools. Every edit goes through this class.
/// </summary>
internal static class CrushEditApplier
{
    /// <summary>
    /// The work limit for all pools together: about one second, during which the monitors do nothing else. Reasonable
    /// rules need far less.
    /// </summary>
    private const long MaxWork = 3L * CrushMapper.MaxWork;

    /// <summary>Long enough for any host name. The monitors keep every name in each of the recent maps.</summary>
    private const int MaxNameLength = 255;

    public static ChangeResult Apply(Draft draft, bool force, string message, Action<CrushEditor> edit)
    {
        CrushEditor editor = new(draft.Map.Crush);
        edit(editor);
        return ValidateAndStore(draft, editor.ToMap(), force, message);
    }

    /// <summary>
    /// Stores a CRUSH map. It is refused if a pool could then place fewer replicas than its size, and fewer than it can
    /// now.
    /// </summary>
    public static ChangeResult ValidateAndStore(Draft draft, CrushMap crush, bool force, string message)
    {
        crush.Validate();

        ValidateNames(draft, crush);
        OsdMap next = draft.Map with { Crush = crush };
        long spent = 0;
        foreach (Pool pool in draft.Map.Pools.Values)
        {
            // Too few replicas can be forced. Too much work cannot, because it would stall the monitors.
            if (CheckPlacement(draft, next, pool, ref spent) is { } reason && !force)
            {
                return ChangeResult.Refused(ErrorCode.PlacementImpossible, reason) with
                {
                    WasExpensive = spent > CrushMapper.MaxWork,
                };
            }

            if (spent > MaxWork)
            {
                string slow =
                    $"the CRUSH rules take too long to evaluate (the limit was reached at pool '{pool.Name}')";
                return ChangeResult.Refused(
                    ErrorCode.CrushMapTooComplex,
                    $"{slow}; reduce the number of tries or steps in the rules"
                ) with
                {
                    WasExpensive = true,
                };
            }
        }

        draft.Map = next;
        return ChangeResult.Ok(message);
    }

    /// <exception cref="CrushException">The map has a new name that is too long or contains a line break.</exception>
    public static void ValidateNames(Draft draft, CrushMap crush)
    {
        static IEnumerable<string> FindInvalidNames(CrushMap map) =>
            map
                .Tree.RegularBuckets.Select(static b => b.Name)
                .Concat(map.Devices.Values.Select(static d => d.Name))
                .Concat(map.Rules.Values.Select(static r => r.Name))
                .Concat(map.Classes.Values)
                .Concat(map.Types.Values)
                .Where(static name => name.Length > MaxNameLength || name.EndsWith('\n'));

        if (FindInvalidNames(crush).Except(FindInvalidNames(draft.Map.Crush)).FirstOrDefault() is { } invalid)
        {
            string start = invalid[..Math.Min(invalid.Length, 40)].TrimEnd();
            throw new CrushException(
                ErrorCode.InvalidName,
                $"invalid name '{start}...': use one line of up to {MaxNameLength} characters"
            );
        }
    }

    private static string? CheckPlacement(Draft draft, OsdMap after, Pool pool, ref long spent)
    {
        int placeable = CountPlaceableReplicas(after, pool, ref spent);
        return placeable < pool.Size && placeable < CountPlaceableReplicas(draft.Map, pool, ref spent)
            ? $"pool '{pool.Name}' has size {pool.Size}, but after this change its CRUSH rule would map only {placeable} replica(s); "
                + "use --force to apply the change anyway"
            : null;
    }

    private static int CountPlaceableReplicas(OsdMap map, Pool pool, ref long spent)
    {
        if (!map.Crush.Rules.TryGetValue(pool.CrushRule, out CrushRule? rule))
        {
            return 0;
        }

        int placeable = PoolLimits.CountPlaceableReplicas(map, rule, pool.Size, pool.Id, out long work);
        spent += work;
        return placeable;
    }
}
