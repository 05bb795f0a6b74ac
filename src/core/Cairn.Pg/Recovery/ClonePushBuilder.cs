using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Recovery;

/// <summary>
/// Splits an object that has clones into pushes (see <see cref="PushedClone"/>). For a replica that has some version of
/// the object, it starts with the first clone created since that version.
/// </summary>
internal static class ClonePushBuilder
{
    /// <summary>
    /// Up to this many clones are sent together with the head, while writes to the object are blocked.
    /// </summary>
    private const int MaxInlineClones = 2;

    /// <summary>
    /// Whether a clone has been created since a version. A replica at exactly a clone's version does not have the
    /// clone, because it is created by the next write.
    /// </summary>
    public static bool HasClonesSince(PgContext pg, ObjectId id, in ObjectStat head, Eversion since) =>
        head.OlderClone != 0
        && pg.Catalog.TryStat(pg.Id, id.AtSnapshot(head.OlderClone), out ObjectStat newest)
        && newest.Version >= since;

    /// <param name="snapshotId">The snapshot id under which the receiver stores the clone.</param>
    /// <param name="isLast">Whether this is the last chunk of the entire transfer.</param>
    public static PushedClone GetCloneInfo(
        PgContext pg,
        (ObjectId Id, ObjectStat Stat) state,
        ulong snapshotId,
        bool isLast
    ) =>
        new(
            snapshotId,
            state.Stat.Version,
            state.Stat.Since,
            state.Stat.IsWhiteout,
            isLast ? [.. ListCloneChain(pg, state.Id).Skip(1).Select(static s => s.Id.Snapshot)] : []
        );

    /// <summary>
    /// Returns the newest clone, if a replica is missing too many clones to block writes until it has them all. Clones
    /// are immutable, so they can be pushed while the object is being written; the replica then needs only a small
    /// delta.
    /// </summary>
    /// <param name="since">The version that the replica has; zero if it has none.</param>
    /// <returns>Null if the replica is missing few clones or none.</returns>
    public static (ObjectId Id, ObjectStat Stat)? FindCloneToPushAhead(PgContext pg, ObjectId id, Eversion since)
    {
        (ObjectId Id, ObjectStat Stat)[] clones =
        [
            .. ObjectCloneQuery.ListHeadAndClones(pg.Catalog, pg.Id, id).Skip(1).Take(MaxInlineClones + 1),
        ];
        bool isLong =
            clones.Length > MaxInlineClones && (clones[^1].Stat.Version > since || !AreChangesLogged(pg, id, since));
        return isLong ? clones[0] : null;
    }

    /// <summary>
    /// Whether the log records what changed since a version. If not, all clones are sent again (see
    /// <see cref="Build"/>).
    /// </summary>
    private static bool AreChangesLogged(PgContext pg, ObjectId id, Eversion since)
    {
        Eversion next = ObjectCloneQuery
            .ListHeadAndClones(pg.Catalog, pg.Id, id)
            .TakeWhile(s => s.Stat.Version >= since)
            .LastOrDefault()
            .Stat.Version;
        return next != Eversion.Zero && !pg.Log.GetChangesBetween(id, since, next).IsAll;
    }

    /// <param name="newest">
    /// The clone or head that the receiver ends up with as its head. It is sent as the head even if it is a clone here.
    /// </param>
    public static void Build(
        PgContext pg,
        ObjectId id,
        Eversion since,
        TransferCursor from,
        Action<Push?, string> callback,
        ulong newest = ObjectId.Head
    )
    {
        (ObjectId Id, ObjectStat Stat)[] states = [.. ListCloneChain(pg, id.AtSnapshot(newest)).Reverse()];
        if (states.Length == 0 || !pg.Missing.IsCopyComplete(id, states[^1].Stat.Version))
        {
            callback(null, $"clone {newest:x} of {id} is not on this OSD");
            return;
        }

        int at =
            from.Snapshot == ObjectId.Head
                ? states.Length - 1
                : Array.FindIndex(states, s =>
                    from.Snapshot == 0 ? s.Stat.Version >= since : s.Id.Snapshot == from.Snapshot
                );
        if (at < 0 && from.Snapshot != 0)
        {
            callback(null, $"clone {from.Snapshot:x} of {id} no longer exists");
            return;
        }

        // The receiver's version may also come from a write that was rolled back, and then be newer than the head and
        // all clones.
        if (
            from.Snapshot == 0
            && since != Eversion.Zero
            && (at < 0 || pg.Log.GetChangesBetween(id, since, states[at].Stat.Version).IsAll)
        )
        {
            (since, at) = (Eversion.Zero, 0);
        }

        (ObjectId Id, ObjectStat Stat) state = states[at];
        ulong snapshotId = GetSnapshotId(at);
        (ObjectId Id, ObjectStat Stat)? older = at > 0 ? states[at - 1] : null;
        ObjectChanges changes = GetChanges(pg, id, state, older, since);

        // The receiver has the previous clone, unless it started with a later version. No clone is trimmed during the
        // transfer.
        ObjectId? omapBasis = older?.Stat.Version >= since ? older.Value.Id : null;
        (DataRange[] parts, ulong end) = from.DataDone
            ? ([], from.DataOffset)
            : GetNextChunkRanges(pg, changes, state.Stat.Size, from.DataOffset);
        DeltaPushBuilder.ReadRanges(pg, state.Id, parts, (data, error) =>
            callback(data is null ? null : CreatePush(data), error)
        );

        Push CreatePush(IReadOnlyList<DataPart> data)
        {
            bool isFirst = from is { DataDone: false, DataOffset: 0 };
            bool isDataDone = end == state.Stat.Size;
            var xattrs = isFirst && changes.HasXattrs ? pg.Catalog.GetXattrs(pg.Id, state.Id) : null;
            TransferCursor reached = new(end, isDataDone, from.OmapAfter)
            {
                Snapshot = snapshotId,
                OmapKeysDone = from.OmapKeysDone,
            };
            OmapBatch? omap =
                isDataDone && changes.HasOmap
                    ? OmapBatch.Read(pg, state.Id, changes.OmapKeys, xattrs, reached, omapBasis)
                    : null;
            TransferCursor? next = !isDataDone
                ? reached
                : omap?.Next
                    ?? (at + 1 < states.Length ? TransferCursor.Start with { Snapshot = GetSnapshotId(at + 1) } : null);
            return new Push(
                id,
                states[^1].Stat.Version,
                state.Stat.ModifiedUnixMs,
                state.Stat.Size,
                from,
                next,
                data,
                xattrs,
                omap?.Entries
            )
            {
                Pg = pg.Id,
                Epoch = pg.Map.Epoch,
                Since = since,
                RemovedOmapKeys = omap?.RemovedKeys,
                CloneInfo = GetCloneInfo(pg, state, snapshotId, isLast: next is null),
                Extents = PushExtentMapper.FindDataExtents(pg, state.Id, data),
                Newest =
                    newest != ObjectId.Head && pg.Catalog.TryStat(pg.Id, id, out ObjectStat head)
                        ? head.Version
                        : Eversion.Zero,
            };
        }

        ulong GetSnapshotId(int index) => index == states.Length - 1 ? ObjectId.Head : states[index].Id.Snapshot;
    }

    /// <summary>
    /// Lists a head or clone and all older clones, newest first. The list is empty if it does not exist.
    /// </summary>
    private static IEnumerable<(ObjectId Id, ObjectStat Stat)> ListCloneChain(PgContext pg, ObjectId state) =>
        ObjectCloneQuery.ListHeadAndClones(pg.Catalog, pg.Id, state.HeadId).SkipWhile(s => !s.Id.Equals(state));

    /// <summary>
    /// Returns the parts of a clone or head that must be sent. By then the receiver has the previous clone, or the
    /// version that it started with.
    /// </summary>
    private static ObjectChanges GetChanges(
        PgContext pg,
        ObjectId id,
        (ObjectId Id, ObjectStat Stat) state,
        (ObjectId Id, ObjectStat Stat)? older,
        Eversion since
    )
    {
        if (since != Eversion.Zero && (older is null || older.Value.Stat.Version < since))
        {
            return pg.Log.GetChangesBetween(id, since, state.Stat.Version);
        }

        if (older is not { } before)
        {
            return ObjectChanges.All;
        }

        IEnumerable<StoredRange> differences = ObjectCloneQuery.ListChangesSinceClone(
            pg.Catalog,
            pg.Id,
            before,
            state.Stat
        );
        ObjectChanges logged = pg.Log.GetChangesBetween(id, before.Stat.Version, state.Stat.Version);
        return new ObjectChanges(
            [.. differences.Select(static r => new DataRange(r.Offset, r.End))],
            hasXattrs: true,
            hasOmap: true
        ).WithOmapKeys(logged.HasOmap ? logged.OmapKeys : []);
    }

    /// <summary>Takes as many changed ranges as fit in one chunk, starting at an offset.</summary>
    /// <returns>
    /// The ranges, and the offset where the next chunk begins, or the size if this is the last chunk.
    /// </returns>
    private static (DataRange[] Parts, ulong End) GetNextChunkRanges(
        PgContext pg,
        ObjectChanges changes,
        ulong size,
        ulong from
    )
    {
        List<DataRange> parts = [];
        ulong remaining = (ulong)pg.Options.RecoveryChunkBytes;
        foreach (DataRange range in changes.Data)
        {
            var left = new DataRange(Math.Max(range.From, from), Math.Min(range.To, size));
            if (left.From >= left.To)
            {
                continue;
            }

            if (parts.Count == DeltaPushBuilder.MaxParts || remaining == 0)
            {
                return ([.. parts], left.From);
            }

            parts.Add(left with { To = Math.Min(left.To, left.From + remaining) });
            remaining -= parts[^1].Length;
            if (parts[^1].To < left.To)
            {
                return ([.. parts], parts[^1].To);
            }
        }

        return ([.. parts], size);
    }
}
