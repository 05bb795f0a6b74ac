using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Recovery;

/// <summary>
/// Cuts an object that is kept in several states into pieces: see <see cref="PushedState"/>. For a copy that has some version of the
/// object, it begins with the first state that was kept since.
/// </summary>
internal static class StatesBuilder
{
    /// <summary>Up to this many older states are sent together with the current one, while writes to the object wait.</summary>
    private const int StatesHeldFor = 2;

    /// <summary>
    /// Whether a state has been kept since some version. Who has that version, and no more, lacks it: it was kept by the write behind the
    /// version that it shows.
    /// </summary>
    public static bool HasKeptSince(PgContext pg, ObjectId id, in ObjectStat head, Eversion since) =>
        head.Older != 0 && pg.Catalog.TryStat(pg.Id, id.At(head.Older), out ObjectStat newest) && newest.Version >= since;

    /// <param name="name">The snapshot id under which the receiver stores the state.</param>
    /// <param name="isLast">Whether this is the last piece of the whole transfer.</param>
    /// <returns>Null if the push needs no snapshot fields.</returns>
    public static PushedState? StateOf(PgContext pg, (ObjectId Id, ObjectStat Stat) state, ulong name, bool isLast) =>
        state.Stat.HasPast || !isLast ? new PushedState(
            name,
            state.Stat.Version,
            state.Stat.Since,
            state.Stat.IsGone,
            isLast ? [.. ListFrom(pg, state.Id).Skip(1).Select(static s => s.Id.Snapshot)] : [])
        : null;

    /// <summary>
    /// The newest state that is kept, if a copy lacks so many that writes can't wait until it has them all. What was kept does not change,
    /// so it can be sent while the object is written on; then the copy has a version of it from which little is left.
    /// </summary>
    /// <param name="since">The version that the copy has; zero if it has none.</param>
    /// <returns>Null if the copy lacks few states or none.</returns>
    public static (ObjectId Id, ObjectStat Stat)? FindLongPast(PgContext pg, ObjectId id, Eversion since)
    {
        (ObjectId Id, ObjectStat Stat)[] kept = [.. ObjectStates.List(pg.Catalog, pg.Id, id).Skip(1).Take(StatesHeldFor + 1)];
        bool isLong = kept.Length > StatesHeldFor && (kept[^1].Stat.Version > since || !CanGoOnFrom(pg, id, since));
        return isLong ? kept[0] : null;
    }

    /// <summary>Whether the log knows what changed since a version. If not, all states are sent again: see <see cref="Build"/>.</summary>
    private static bool CanGoOnFrom(PgContext pg, ObjectId id, Eversion since)
    {
        Eversion next = ObjectStates.List(pg.Catalog, pg.Id, id).TakeWhile(s => s.Stat.Version >= since).LastOrDefault().Stat.Version;
        return next != Eversion.Zero && !pg.Log.ChangesBetween(id, since, next).IsAll;
    }

    /// <param name="since">The version that the receiver has; zero if it has none.</param>
    /// <param name="newest">
    /// The state that the receiver ends up with as its current one. It is sent as the head, even if it is an older state here.
    /// </param>
    public static void Build(
        PgContext pg, ObjectId id, Eversion since, TransferCursor from, Action<Push?, string> then, ulong newest = ObjectId.Head)
    {
        (ObjectId Id, ObjectStat Stat)[] states = [.. ListFrom(pg, id.At(newest)).Reverse()];
        if (states.Length == 0 || pg.Missing.Contains(id))
        {
            then(null, $"{id} has no state {newest:x} here");
            return;
        }

        int at = from.State == ObjectId.Head
            ? states.Length - 1
            : Array.FindIndex(states, s => from.State == 0 ? s.Stat.Version >= since : s.Id.Snapshot == from.State);
        if (at < 0 && from.State != 0)
        {
            then(null, $"{id} has no state {from.State:x} any more");
            return;
        }

        // The receiver's version may also come from a write that was undone, and then be newer than all states.
        if (from.State == 0 && since != Eversion.Zero && (at < 0 || pg.Log.ChangesBetween(id, since, states[at].Stat.Version).IsAll))
        {
            (since, at) = (Eversion.Zero, 0);
        }

        (ObjectId Id, ObjectStat Stat) state = states[at];
        ulong name = NameOf(at);
        (ObjectId Id, ObjectStat Stat)? older = at > 0 ? states[at - 1] : null;
        ObjectChanges changes = ChangesOf(pg, id, state, older, since);
        (DataRange[] parts, ulong end) = from.DataDone ? ([], from.DataOffset) : Take(pg, changes, state.Stat.Size, from.DataOffset);
        ChangesBuilder.Read(pg, state.Id, parts, isKept: false, (data, error) => then(data is null ? null : Make(data), error));

        Push Make(IReadOnlyList<DataPart> data)
        {
            bool isFirst = from is { DataDone: false, DataOffset: 0 };
            bool isDataDone = end == state.Stat.Size;
            var xattrs = isFirst && changes.HasXattrs ? pg.Catalog.GetXattrs(pg.Id, state.Id) : null;
            List<KeyValuePair<string, byte[]>>? omap = isDataDone && changes.HasOmap ? [] : null;
            bool isOmapDone = omap is null || PushBuilder.TakeFitting(OmapEntries.Read(pg, state.Id, from.OmapAfter), xattrs ?? [], omap);
            TransferCursor? next = !isDataDone ? new TransferCursor(end, false, null) { State = name }
                : !isOmapDone ? new TransferCursor(end, true, omap!.Count > 0 ? omap[^1].Key : from.OmapAfter) { State = name }
                : at + 1 < states.Length ? new TransferCursor(0, false, null) { State = NameOf(at + 1) }
                : null;
            return new Push(id, states[^1].Stat.Version, state.Stat.ModifiedUnixMs, state.Stat.Size, from, next, data, xattrs, omap)
            {
                Pg = pg.Id,
                Epoch = pg.Map.Epoch,
                Since = since,
                State = StateOf(pg, state, name, isLast: next is null),
                Extents = PushedExtents.Find(pg, state.Id, data),
                Newest = newest != ObjectId.Head && pg.Catalog.TryStat(pg.Id, id, out ObjectStat head) ? head.Version : Eversion.Zero,
            };
        }

        ulong NameOf(int index) => index == states.Length - 1 ? ObjectId.Head : states[index].Id.Snapshot;
    }

    /// <summary>Lists a state and all older ones, newest first. The list is empty if the state does not exist.</summary>
    private static IEnumerable<(ObjectId Id, ObjectStat Stat)> ListFrom(PgContext pg, ObjectId state) =>
        ObjectStates.List(pg.Catalog, pg.Id, state.Family).SkipWhile(s => !s.Id.Equals(state));

    /// <summary>
    /// The parts of a state that must be sent. By then the receiver has the previous state, or the version that it started with.
    /// </summary>
    private static ObjectChanges ChangesOf(
        PgContext pg, ObjectId id, (ObjectId Id, ObjectStat Stat) state, (ObjectId Id, ObjectStat Stat)? older, Eversion since)
    {
        if (since != Eversion.Zero && (older is null || older.Value.Stat.Version < since))
        {
            return pg.Log.ChangesBetween(id, since, state.Stat.Version);
        }

        if (older is not { } before)
        {
            return ObjectChanges.All;
        }

        IEnumerable<StoredRange> differences = ObjectStates.ListDifferences(pg.Catalog, pg.Id, before, state.Stat);
        return new ObjectChanges([.. differences.Select(static r => new DataRange(r.Offset, r.End))], hasXattrs: true, hasOmap: true);
    }

    /// <summary>Takes as many changed ranges as fit in one piece, starting at an offset.</summary>
    /// <returns>The ranges, and the offset where the next piece begins. That is the state's size if there is no next piece.</returns>
    private static (DataRange[] Parts, ulong End) Take(PgContext pg, ObjectChanges changes, ulong size, ulong from)
    {
        List<DataRange> parts = [];
        ulong room = (ulong)pg.Options.RecoveryChunkBytes;
        foreach (DataRange range in changes.Data)
        {
            var left = new DataRange(Math.Max(range.From, from), Math.Min(range.To, size));
            if (left.From >= left.To)
            {
                continue;
            }

            if (parts.Count == ChangesBuilder.PartsMax || room == 0)
            {
                return ([.. parts], left.From);
            }

            parts.Add(left with { To = Math.Min(left.To, left.From + room) });
            room -= parts[^1].Length;
            if (parts[^1].To < left.To)
            {
                return ([.. parts], parts[^1].To);
            }
        }

        return ([.. parts], size);
    }
}
