using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>Handles the commands that manually override the mapping of a single PG.</summary>
internal static class PgOverrideHandler
{
    public static ChangeResult SetPgTemp(Draft draft, PgTempSet command) => ApplyToPg(draft, command.Pg, (pg, pool) =>
        {
            ImmutableArray<OsdId> acting = ToOsdIds(command.Acting);
            if (acting.IsEmpty)
            {
                draft.Map = draft.Map with { PgTemp = draft.Map.PgTemp.Remove(pg) };
                return ChangeResult.Ok($"cleared pg_temp of pg {pg}");
            }

            if (ValidateOsds(draft, pool, acting, mustBeIn: false) is { } error)
            {
                return ChangeResult.Invalid(error);
            }

            draft.Map = draft.Map with { PgTemp = draft.Map.PgTemp.SetItem(pg, acting) };
            return ChangeResult.Ok($"set pg_temp of pg {pg} to [{string.Join(",", command.Acting)}]");
        });

    public static ChangeResult SetPrimaryTemp(Draft draft, PrimaryTempSet command) =>
        ApplyToPg(draft, command.Pg, (pg, _) =>
        {
            OsdId primary = new(command.Primary);
            if (command.Primary >= 0 && draft.Map.GetOsd(primary) is null)
            {
                return ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{command.Primary} does not exist");
            }

            draft.Map = draft.Map with
            {
                PrimaryTemp =
                    command.Primary < 0 ? draft.Map.PrimaryTemp.Remove(pg) : draft.Map.PrimaryTemp.SetItem(pg, primary),
            };
            return ChangeResult.Ok($"{(command.Primary < 0 ? "cleared" : "set")} primary_temp of pg {pg}");
        });

    public static ChangeResult SetUpmap(Draft draft, UpmapSet command) => ApplyToPg(draft, command.Pg, (pg, pool) =>
        {
            ImmutableArray<OsdId> osds = ToOsdIds(command.Osds);
            string? error =
                osds.IsEmpty ? "specify at least one OSD"
                : osds.Length != pool.Size
                    ? $"pool '{pool.Name}' has size {pool.Size}, but {osds.Length} OSD(s) were specified"
                : ValidateOsds(draft, pool, osds, mustBeIn: true);
            if (error is not null)
            {
                return ChangeResult.Invalid(error);
            }

            draft.Map = draft.Map with { PgUpmap = draft.Map.PgUpmap.SetItem(pg, osds) };
            return ChangeResult.Ok($"set pg_upmap of pg {pg} to [{string.Join(",", command.Osds)}]");
        });

    public static ChangeResult RemoveUpmap(Draft draft, UpmapRemove command) => ApplyToPg(draft, command.Pg, (pg, _) =>
        {
            draft.Map = draft.Map with { PgUpmap = draft.Map.PgUpmap.Remove(pg) };
            return ChangeResult.Ok($"cleared pg_upmap of pg {pg}");
        });

    public static ChangeResult SetUpmapItems(Draft draft, UpmapItemsSet command) =>
        ApplyToPg(draft, command.Pg, (pg, pool) =>
        {
            ImmutableArray<(OsdId From, OsdId To)> items =
            [
                .. command.Items.Select(i => (new OsdId(i.From), new OsdId(i.To))),
            ];
            if (items.IsEmpty || items.Length > pool.Size)
            {
                return ChangeResult.Invalid($"specify between 1 and {pool.Size} pairs of source and target OSDs");
            }

            if (items.Any(i => i.From == i.To) || items.Select(i => i.From).Distinct().Count() != items.Length)
            {
                return ChangeResult.Invalid("each OSD can be remapped only once, and only to a different OSD");
            }

            if (ValidateOsds(draft, pool, [.. items.Select(i => i.To)], mustBeIn: true) is { } error)
            {
                return ChangeResult.Invalid(error);
            }

            draft.Map = draft.Map with { PgUpmapItems = draft.Map.PgUpmapItems.SetItem(pg, items) };
            return ChangeResult.Ok($"set {items.Length} upmap item(s) for pg {pg}");
        });

    public static ChangeResult RemoveUpmapItems(Draft draft, UpmapItemsRemove command) =>
        ApplyToPg(draft, command.Pg, (pg, _) =>
        {
            draft.Map = draft.Map with { PgUpmapItems = draft.Map.PgUpmapItems.Remove(pg) };
            return ChangeResult.Ok($"cleared pg_upmap_items of pg {pg}");
        });

    private static ChangeResult ApplyToPg(Draft draft, string name, Func<PgId, Pool, ChangeResult> change)
    {
        if (!PgId.TryParse(name, out PgId pg))
        {
            return ChangeResult.Invalid($"invalid PG ID '{name}': expected POOL-ID.PG-NUMBER, such as 1.2f");
        }

        return draft.Map.Pools.TryGetValue(pg.Pool, out Pool? pool) && pg.Seed < pool.PgNum
            ? change(pg, pool)
            : ChangeResult.NotFound(ErrorCode.PgNotFound, $"pg {pg} does not exist");
    }

    private static string? ValidateOsds(Draft draft, Pool pool, ImmutableArray<OsdId> osds, bool mustBeIn) =>
        osds.Any(o => draft.Map.GetOsd(o) is null)
            ? $"osd.{osds.First(o => draft.Map.GetOsd(o) is null).Value} does not exist"
            : ValidateOsds(draft.Map, pool, osds, mustBeIn);

    private static string? ValidateOsds(OsdMap map, Pool pool, ImmutableArray<OsdId> osds, bool mustBeIn) =>
        osds.Length > pool.Size ? $"pool '{pool.Name}' has size {pool.Size}, but {osds.Length} OSD(s) were specified"
        : osds.Distinct().Count() != osds.Length ? "an OSD is listed more than once"
        : osds.FirstOrDefault(o => map.GetOsd(o) is null, OsdId.None) is { IsValid: true } missing
            ? $"{missing} does not exist"
        : mustBeIn
        && osds.FirstOrDefault(o => map.GetOsd(o) is not { In: true }, OsdId.None) is { IsValid: true } outside
            ? $"cannot map a PG to {outside}: it is marked out"
        : null;

    private static ImmutableArray<OsdId> ToOsdIds(IEnumerable<int> ids) => [.. ids.Select(i => new OsdId(i))];
}
