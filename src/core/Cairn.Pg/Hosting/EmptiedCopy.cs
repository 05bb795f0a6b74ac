using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Hosting;

/// <summary>What remains of a stored PG when an offline tool discards its objects.</summary>
/// <remarks>
/// Peering takes an OSD without a copy as proof that the PG was never active on it, and would roll the other replicas
/// back. An emptied copy keeps its history and its last update, and is incomplete like one whose backfill has just
/// begun. The PG therefore waits for a replica that has those writes, or until their loss has been accepted.
/// </remarks>
public static class EmptiedCopy
{
    /// <summary>Returns the metadata with which to replace a stored PG.</summary>
    /// <returns>An empty transaction if the copy has never been active, or is left over from a split or an import.</returns>
    /// <exception cref="Objects.Binary.MalformedDataException">The PG's metadata or log cannot be decoded.</exception>
    public static StoreTransaction CreateMetadata(IObjectCatalog catalog, PgId pg)
    {
        StoreTransaction metadata = new();
        if (PgStorage.ReadStoredEpoch(catalog, pg) is null)
        {
            return metadata;
        }

        StoredPg stored = PgStorage.Read(catalog, pg);
        if (stored.Info.IsEmpty)
        {
            return metadata;
        }

        PgInfo emptied = stored.Info with
        {
            History = RecordActivation(stored.Info),
            LastComplete = stored.Info.LastUpdate,
            LogTail = stored.Info.LastUpdate,
            LastBackfill = BackfillCursor.Start,
            ObjectCount = 0,
            Bytes = 0,
        };
        PgStorage.AddInfo(metadata, emptied, stored.Epoch, stored.PgNum, stored.Past);
        return metadata;
    }

    /// <summary>Whether a stored PG has nothing that an import would destroy.</summary>
    public static bool IsPlaceholder(IObjectCatalog catalog, PgId pg)
    {
        if (PgStorage.ReadStoredEpoch(catalog, pg) is null || catalog.ListObjects(pg, after: null, max: 1).Count > 0)
        {
            return false;
        }

        PgInfo info = PgStorage.Read(catalog, pg).Info;
        return info.IsEmpty || info.LastBackfill.IsAtStart;
    }

    /// <summary>Whether a PG's placeholder is the only record on this OSD of writes that an export lacks.</summary>
    /// <param name="exported">The metadata and the log of the export.</param>
    public static bool IsNewerThan(IObjectCatalog catalog, PgId pg, StoreTransaction exported)
    {
        if (PgStorage.ReadStoredEpoch(catalog, pg) is null)
        {
            return false;
        }

        return PgStorage.Read(catalog, pg).Info.LastUpdate > PgStorage.ReadLogHead(exported);
    }

    /// <summary>Peering ignores the activation of an incomplete copy, unless its history has that activation too.</summary>
    private static PgHistory RecordActivation(PgInfo info)
    {
        if (info.IsIncomplete || info.LastEpochStarted <= info.History.LastEpochStarted)
        {
            return info.History;
        }

        return info.History with
        {
            LastEpochStarted = info.LastEpochStarted,
            LastIntervalStarted = info.LastIntervalStarted,
        };
    }
}
