using Cairn.Maps;
using Cairn.Objects.Transactions;

namespace Cairn.Pg.Hosting;

/// <summary>
/// The PGs that a store holds when its OSD starts, each with the epoch it was stored at: from there on it needs every map.
/// </summary>
public sealed class StoredPgs
{
    private readonly SortedDictionary<PgId, Epoch> _epochs = [];

    /// <summary>
    /// The newest epoch that any of them has seen. Monitors that show less have lost their past, or have yet to catch up.
    /// </summary>
    public Epoch Newest => _epochs.Values.DefaultIfEmpty(Epoch.None).Max();

    public static StoredPgs Find(IObjectCatalog catalog)
    {
        var stored = new StoredPgs();
        foreach (PgId pg in catalog.ListCollections())
        {
            if (PlacementGroup.StoredEpochOf(catalog, pg) is { } epoch)
            {
                stored._epochs.Add(pg, epoch);
            }
        }

        return stored;
    }

    /// <summary>The oldest map that the OSD has to fetch.</summary>
    /// <param name="newest">The newest epoch that exists.</param>
    public Epoch FirstNeeded(Epoch newest) => _epochs.Values.DefaultIfEmpty(newest).Min();

    /// <summary>The epoch of the map to load each PG at.</summary>
    /// <param name="oldest">The oldest available map. A PG that was stored earlier continues from there, and records the gap.</param>
    public IEnumerable<(PgId Pg, Epoch At)> From(Epoch oldest) => _epochs.Select(p => (p.Key, p.Value < oldest ? oldest : p.Value));

    /// <summary>The epoch that a PG was stored at.</summary>
    public Epoch this[PgId pg] => _epochs[pg];
}
