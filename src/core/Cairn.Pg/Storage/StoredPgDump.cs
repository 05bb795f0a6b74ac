using Cairn.Maps;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;

namespace Cairn.Pg.Storage;

/// <summary>Describes a stored PG, for tools that inspect a store while no daemon has it open.</summary>
/// <param name="StoredEpoch">The epoch of the newest map that the PG had acted on.</param>
public sealed record StoredPgDump(
    PgInfo Info,
    Epoch StoredEpoch,
    IReadOnlyList<LogEntry> Log,
    IReadOnlyCollection<MissingItem> Missing
)
{
    /// <returns>Null if the collection does not belong to a PG, or is left over from an interrupted split.</returns>
    public static StoredPgDump? Read(IObjectCatalog catalog, PgId pg)
    {
        if (PgStorage.ReadStoredEpoch(catalog, pg) is null)
        {
            return null;
        }

        StoredPg stored = PgStorage.Read(catalog, pg);
        IReadOnlyList<LogEntry> entries = [.. Enumerable.Range(0, stored.Log.Count).Select(i => stored.Log[i])];
        return new StoredPgDump(stored.Info, stored.Epoch, entries, [.. stored.Missing.Items]);
    }
}
