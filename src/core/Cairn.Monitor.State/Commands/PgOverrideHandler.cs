using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>Handles the commands that manually override the mapping of a single PG.</summary>
internal static class PgOverrideHandler
{
    /// <summary>Sets the temporary acting set of a PG, or clears it if the command lists no OSDs.</summary>
    public static ChangeResult SetPgTemp(Draft draft, PgTempSet command)
    {
        ChangeResult? refusal = ParseExistingPg(draft.Map, command.Pg, out PgId pg);
        if (refusal is not null)
        {
            return refusal;
        }

        ImmutableArray<OsdId> acting = ToOsdIds(command.Acting);
        if (acting.IsEmpty)
        {
            draft.Map = draft.Map with { PgTemp = draft.Map.PgTemp.Remove(pg) };
            return ChangeResult.Ok($"cleared pg_temp of pg {pg}");
        }

        Pool pool = draft.Map.Pools[pg.Pool];
        string? error = ValidateOsds(draft.Map, pool, acting);
        if (error is not null)
        {
            return ChangeResult.Invalid(error);
        }

        draft.Map = draft.Map with { PgTemp = draft.Map.PgTemp.SetItem(pg, acting) };
        return ChangeResult.Ok($"set pg_temp of pg {pg} to [{string.Join(",", command.Acting)}]");
    }

    /// <summary>Sets the temporary primary of a PG, or clears it if the command has a negative OSD ID.</summary>
    public static ChangeResult SetPrimaryTemp(Draft draft, PrimaryTempSet command)
    {
        ChangeResult? refusal = ParseExistingPg(draft.Map, command.Pg, out PgId pg);
        if (refusal is not null)
        {
            return refusal;
        }

        if (command.Primary < 0)
        {
            draft.Map = draft.Map with { PrimaryTemp = draft.Map.PrimaryTemp.Remove(pg) };
            return ChangeResult.Ok($"cleared primary_temp of pg {pg}");
        }

        OsdId primary = new(command.Primary);
        if (draft.Map.GetOsd(primary) is null)
        {
            return ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{command.Primary} does not exist");
        }

        draft.Map = draft.Map with { PrimaryTemp = draft.Map.PrimaryTemp.SetItem(pg, primary) };
        return ChangeResult.Ok($"set primary_temp of pg {pg}");
    }

    /// <summary>Replaces the whole CRUSH mapping of a PG with the listed OSDs.</summary>
    public static ChangeResult SetUpmap(Draft draft, UpmapSet command)
    {
        ChangeResult? refusal = ParseExistingPg(draft.Map, command.Pg, out PgId pg);
        if (refusal is not null)
        {
            return refusal;
        }

        ImmutableArray<OsdId> osds = ToOsdIds(command.Osds);
        if (osds.IsEmpty)
        {
            return ChangeResult.Invalid("specify at least one OSD");
        }

        Pool pool = draft.Map.Pools[pg.Pool];
        if (osds.Length != pool.Size)
        {
            return ChangeResult.Invalid(DescribeSizeMismatch(pool, osds.Length));
        }

        string? error = ValidateOsds(draft.Map, pool, osds) ?? ValidateOsdsAreIn(draft.Map, osds);
        if (error is not null)
        {
            return ChangeResult.Invalid(error);
        }

        draft.Map = draft.Map with { PgUpmap = draft.Map.PgUpmap.SetItem(pg, osds) };
        return ChangeResult.Ok($"set pg_upmap of pg {pg} to [{string.Join(",", command.Osds)}]");
    }

    public static ChangeResult RemoveUpmap(Draft draft, UpmapRemove command)
    {
        ChangeResult? refusal = ParseExistingPg(draft.Map, command.Pg, out PgId pg);
        if (refusal is not null)
        {
            return refusal;
        }

        draft.Map = draft.Map with { PgUpmap = draft.Map.PgUpmap.Remove(pg) };
        return ChangeResult.Ok($"cleared pg_upmap of pg {pg}");
    }

    /// <summary>Sets the pairs of OSDs that modify a PG's CRUSH mapping. Each replaces one OSD with another.</summary>
    public static ChangeResult SetUpmapItems(Draft draft, UpmapItemsSet command)
    {
        ChangeResult? refusal = ParseExistingPg(draft.Map, command.Pg, out PgId pg);
        if (refusal is not null)
        {
            return refusal;
        }

        Pool pool = draft.Map.Pools[pg.Pool];
        ImmutableArray<(OsdId From, OsdId To)> items =
        [
            .. command.Items.Select(item => (new OsdId(item.From), new OsdId(item.To))),
        ];
        if (items.IsEmpty || items.Length > pool.Size)
        {
            return ChangeResult.Invalid($"specify between 1 and {pool.Size} pairs of source and target OSDs");
        }

        bool mapsOsdToItself = items.Any(item => item.From == item.To);
        bool repeatsSource = items.DistinctBy(item => item.From).Count() != items.Length;
        if (mapsOsdToItself || repeatsSource)
        {
            return ChangeResult.Invalid("each OSD can be remapped only once, and only to a different OSD");
        }

        ImmutableArray<OsdId> targets = [.. items.Select(item => item.To)];
        string? error = ValidateOsds(draft.Map, pool, targets) ?? ValidateOsdsAreIn(draft.Map, targets);
        if (error is not null)
        {
            return ChangeResult.Invalid(error);
        }

        draft.Map = draft.Map with { PgUpmapItems = draft.Map.PgUpmapItems.SetItem(pg, items) };
        return ChangeResult.Ok($"set {items.Length} upmap item(s) for pg {pg}");
    }

    public static ChangeResult RemoveUpmapItems(Draft draft, UpmapItemsRemove command)
    {
        ChangeResult? refusal = ParseExistingPg(draft.Map, command.Pg, out PgId pg);
        if (refusal is not null)
        {
            return refusal;
        }

        draft.Map = draft.Map with { PgUpmapItems = draft.Map.PgUpmapItems.Remove(pg) };
        return ChangeResult.Ok($"cleared pg_upmap_items of pg {pg}");
    }

    /// <returns>The refusal, or null if <paramref name="pg"/> is a PG that exists.</returns>
    public static ChangeResult? ParseExistingPg(OsdMap map, string name, out PgId pg)
    {
        if (!PgId.TryParse(name, out pg))
        {
            return ChangeResult.Invalid($"invalid PG ID '{name}': expected POOL-ID.PG-NUMBER, such as 1.2f");
        }

        if (!map.Pools.TryGetValue(pg.Pool, out Pool? pool) || pg.Seed >= pool.PgNum)
        {
            return ChangeResult.NotFound(ErrorCode.PgNotFound, $"pg {pg} does not exist");
        }

        return null;
    }

    /// <summary>Returns an error unless the OSDs exist, are distinct, and do not exceed the pool's size.</summary>
    private static string? ValidateOsds(OsdMap map, Pool pool, ImmutableArray<OsdId> osds)
    {
        foreach (OsdId osd in osds)
        {
            if (map.GetOsd(osd) is null)
            {
                return $"osd.{osd.Value} does not exist";
            }
        }

        if (osds.Length > pool.Size)
        {
            return DescribeSizeMismatch(pool, osds.Length);
        }

        if (osds.Distinct().Count() != osds.Length)
        {
            return "an OSD is listed more than once";
        }

        return null;
    }

    private static string? ValidateOsdsAreIn(OsdMap map, ImmutableArray<OsdId> osds)
    {
        foreach (OsdId osd in osds)
        {
            if (map.GetOsd(osd) is not { In: true })
            {
                return $"cannot map a PG to {osd}: it is marked out";
            }
        }

        return null;
    }

    private static string DescribeSizeMismatch(Pool pool, int osdCount) =>
        $"pool '{pool.Name}' has size {pool.Size}, but {osdCount} OSD(s) were specified";

    private static ImmutableArray<OsdId> ToOsdIds(IEnumerable<int> ids) => [.. ids.Select(i => new OsdId(i))];
}
