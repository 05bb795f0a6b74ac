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
    private const long MaxWorkForAllPools = 3L * CrushMapper.MaxWork;

    /// <summary>
    /// The limit fits any host name. It is needed because each of the recent maps contains every name.
    /// </summary>
    private const int MaxNameLength = 255;

    /// <summary>The number of characters of an invalid name that the error message quotes.</summary>
    private const int MaxQuotedLength = 40;

    /// <summary>Stores the map that an editor has produced. See <see cref="ValidateAndStore"/>.</summary>
    public static ChangeResult Apply(Draft draft, CrushEditor editor, bool force, string message) =>
        ValidateAndStore(draft, editor.ToMap(), force, message);

    /// <summary>
    /// Stores a CRUSH map. Unless it is forced, it is refused if a pool could then place fewer replicas than its size,
    /// and fewer than it can now. It is always refused if its rules take too much work to evaluate.
    /// </summary>
    /// <param name="message">The result message if the map is stored.</param>
    public static ChangeResult ValidateAndStore(Draft draft, CrushMap crush, bool force, string message)
    {
        crush.Validate();
        ValidateLimits(draft, crush);

        OsdMap next = draft.Map with { Crush = crush };
        ChangeResult? refusal = CheckPools(draft, next, force);
        if (refusal is not null)
        {
            return refusal;
        }

        draft.Map = next;
        return ChangeResult.Ok(message);
    }

    /// <exception cref="CrushException">The map has grown too large, or has a new name that is invalid.</exception>
    public static void ValidateLimits(Draft draft, CrushMap crush)
    {
        if (!draft.IsFromRelease01)
        {
            CrushSizeLimit.Require(draft.Map.Crush, crush);
        }

        ValidateNames(draft, crush);
    }

    /// <exception cref="CrushException">The map has a new name that is too long or contains a line break.</exception>
    private static void ValidateNames(Draft draft, CrushMap crush)
    {
        IEnumerable<string> alreadyInvalid = FindInvalidNames(draft.Map.Crush);
        string? invalid = FindInvalidNames(crush).Except(alreadyInvalid).FirstOrDefault();
        if (invalid is null)
        {
            return;
        }

        int quotedLength = Math.Min(invalid.Length, MaxQuotedLength);
        string start = invalid[..quotedLength].TrimEnd();
        throw new CrushException(
            ErrorCode.InvalidName,
            $"invalid name '{start}...': use one line of up to {MaxNameLength} characters"
        );
    }

    /// <summary>Evaluates each pool's rule in the new map.</summary>
    /// <param name="force">
    /// Whether to accept a map that places too few replicas. Too much work is refused regardless, because it would
    /// stall the monitors.
    /// </param>
    private static ChangeResult? CheckPools(Draft draft, OsdMap next, bool force)
    {
        // Work is the number of items examined.
        long workSpent = 0;
        foreach (Pool pool in draft.Map.Pools.Values)
        {
            string? shortage = CheckPlacement(draft, next, pool, ref workSpent);
            if (shortage is not null && !force)
            {
                return ChangeResult.Refused(ErrorCode.PlacementImpossible, shortage);
            }

            if (workSpent > MaxWorkForAllPools)
            {
                return ChangeResult.Refused(
                    ErrorCode.CrushMapTooComplex,
                    $"the CRUSH rules take too long to evaluate (the limit was reached at pool '{pool.Name}'); "
                        + "reduce the number of tries or steps in the rules"
                );
            }
        }

        return null;
    }

    private static IEnumerable<string> FindInvalidNames(CrushMap map)
    {
        IEnumerable<string> names =
        [
            .. map.Tree.RegularBuckets.Select(static bucket => bucket.Name),
            .. map.Devices.Values.Select(static device => device.Name),
            .. map.Rules.Values.Select(static rule => rule.Name),
            .. map.Classes.Values,
            .. map.Types.Values,
        ];
        return names.Where(static name => name.Length > MaxNameLength || name.EndsWith('\n'));
    }

    /// <summary>
    /// Returns an error if the new map places fewer replicas than the pool needs and than the current map places;
    /// otherwise null. The work that CRUSH does is added to <paramref name="spent"/>.
    /// </summary>
    private static string? CheckPlacement(Draft draft, OsdMap after, Pool pool, ref long spent)
    {
        int placeable = CountPlaceableReplicas(after, pool, ref spent);
        if (placeable >= pool.Size)
        {
            return null;
        }

        int placeableBefore = CountPlaceableReplicas(draft.Map, pool, ref spent);
        if (placeable >= placeableBefore)
        {
            return null;
        }

        return $"pool '{pool.Name}' has size {pool.Size}, "
            + $"but after this change its CRUSH rule would map only {placeable} replica(s); "
            + "use --force to apply the change anyway";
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
