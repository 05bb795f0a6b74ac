using Cairn.Maps;
using Cairn.Objects.Transactions;
using Cairn.Pg.Split;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Hosting;

/// <summary>
/// The PGs in a store when its OSD starts, each with the epoch at which it was stored. A PG needs every map after that
/// epoch.
/// </summary>
public sealed class StoredPgIndex
{
    private readonly SortedDictionary<PgId, Epoch> _epochs = [];

    /// <summary>
    /// The newest epoch that any PG has seen. If the monitors have an older one, their map history was lost or rolled
    /// back, or they have not caught up yet.
    /// </summary>
    public Epoch Newest => _epochs.Values.DefaultIfEmpty(Epoch.None).Max();

    public static StoredPgIndex Load(IObjectCatalog catalog)
    {
        var stored = new StoredPgIndex();
        foreach (PgId pg in catalog.ListCollections())
        {
            Epoch? epoch = PlacementGroup.GetStoredEpoch(catalog, pg);
            if (epoch is not null)
            {
                stored._epochs.Add(pg, epoch.Value);
            }
        }

        return stored;
    }

    /// <summary>
    /// Finds a stored PG whose hash range overlaps that of a PG to be imported. One of the two would later split into
    /// the other, and overwrite it.
    /// </summary>
    /// <param name="meta">
    /// Any metadata entry of the imported PG. Only the info entry matters: its pg_num determines the hash range.
    /// </param>
    /// <returns>Null if no stored PG overlaps, or if the entry is not the PG's info.</returns>
    public static PgId? FindOverlap(IObjectCatalog catalog, PgId pg, SetMeta meta)
    {
        if (meta.Key != MetaKeys.Info)
        {
            return null;
        }

        StoredPgIndex stored = Load(catalog);

        // If the store has the PG itself, that is a placeholder which the import replaces.
        foreach (PgId other in stored._epochs.Keys.Where(other => other != pg))
        {
            // Either of the two PGs may be the ancestor of the other.
            if (Covers(parent: pg, parentInfo: meta.Value.Span, child: other))
            {
                return other;
            }

            byte[]? otherInfo = catalog.GetMeta(other, MetaKeys.Info);
            if (Covers(parent: other, parentInfo: otherInfo, child: pg))
            {
                return other;
            }
        }

        return null;
    }

    /// <summary>
    /// Whether one PG's hash range, at the pg_num with which it was stored, includes that of another.
    /// </summary>
    /// <param name="parentInfo">The parent's encoded info, which contains that pg_num.</param>
    private static bool Covers(PgId parent, ReadOnlySpan<byte> parentInfo, PgId child)
    {
        uint pgNum = Math.Max(PgStorage.ReadPgNum(parentInfo), parent.Seed + 1);
        return PgSplit.GetAncestor(child, pgNum) == parent;
    }

    /// <summary>Returns the oldest epoch that the OSD has to fetch.</summary>
    /// <param name="newest">The newest epoch that exists.</param>
    public Epoch GetFirstNeededEpoch(Epoch newest) => _epochs.Values.DefaultIfEmpty(newest).Min();

    /// <summary>Returns the epoch at which to load each PG.</summary>
    /// <param name="oldest">
    /// The oldest available map. A PG that was stored earlier continues from there, and records the gap.
    /// </param>
    public IEnumerable<(PgId Pg, Epoch At)> GetLoadEpochs(Epoch oldest) =>
        _epochs.Select(p => (p.Key, p.Value < oldest ? oldest : p.Value));

    /// <summary>The epoch at which a PG was stored.</summary>
    public Epoch this[PgId pg] => _epochs[pg];
}
