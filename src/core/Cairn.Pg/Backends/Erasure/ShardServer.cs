using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Log;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>Answers requests for the local shard, and only ever with the version that they name.</summary>
internal sealed class ShardServer(PgContext pg)
{
    /// <summary>The requests that are being served, by sequence number.</summary>
    private readonly Dictionary<ulong, ShardRead> _running = [];

    public void EndInterval() => _running.Clear();

    /// <summary>
    /// Abandons the reads of an object, which could return a part of either content. Their requests will be repeated.
    /// </summary>
    public void OnOverwrite(ObjectId id)
    {
        foreach (
            ulong sequence in _running.Where(r => r.Value.State.HeadId.Equals(id)).Select(static r => r.Key).ToList()
        )
        {
            _running.Remove(sequence);
        }
    }

    /// <param name="send">Receives the reply, but never within this call. Its data is borrowed.</param>
    public void Serve(ShardRead request, Action<ShardReadReply> send)
    {
        ObjectId head = request.State.HeadId;
        request = request with { }; // Its identity distinguishes this attempt from an abandoned one.
        if (!_running.TryAdd(request.Sequence, request))
        {
            return;
        }

        bool hasVersion =
            !pg.Missing.Contains(head)
            && pg.Catalog.TryStat(pg.Id, head, out ObjectStat stat)
            && stat.Version == request.Version;
        string error = hasVersion ? "" : $"version {request.Version} of {head} is not on {pg.Whoami}";
        IReadOnlyList<DataRange>[] extents = hasVersion
            ? [.. request.Queries.Select(query => ListExtents(head, query))]
            : [];
        IReadOnlyList<DataRange> ranges = hasVersion && request.Ranges.Count > 0 ? request.Ranges : [default];
        (byte[]? joined, int left, int next) = (
            ranges.Count > 1 ? new byte[ranges.Sum(static r => (int)r.Length)] : null,
            ranges.Count,
            0
        );
        ReadPurpose purpose = request.IsRecovery ? ReadPurpose.Recovery : ReadPurpose.Client;
        foreach (DataRange range in ranges)
        {
            int at = next;
            next += (int)range.Length;
            pg.Reads.Read(request.State, range.From, (int)range.Length, purpose, read =>
            {
                if (range.Length > 0 && read.Data?.Length != (int)range.Length)
                {
                    error = read.Error ?? $"short read of {request.State} on {pg.Whoami}";
                }
                else if (joined is not null)
                {
                    read.Data?.CopyTo(joined.AsMemory(at));
                }

                if (--left == 0 && ReferenceEquals(_running.GetValueOrDefault(request.Sequence), request))
                {
                    _running.Remove(request.Sequence);
                    ReadOnlyMemory<byte> data =
                        error.Length > 0 ? default
                        : joined is null ? read.Data.GetValueOrDefault()
                        : joined;
                    send(
                        new ShardReadReply(request.Sequence, error, data, extents) { Pg = pg.Id, Epoch = pg.Map.Epoch }
                    );
                }
            });
        }
    }

    private DataRange[] ListExtents(ObjectId head, ExtentQuery query)
    {
        ObjectId id = head.AtSnapshot(query.Snapshot);
        pg.Catalog.TryStat(pg.Id, id, out ObjectStat stat);
        ObjectId olderId = head.AtSnapshot(stat.OlderClone);
        IReadOnlyList<StoredRange> ranges =
            query.Kind == ExtentKind.ChangedAfter ? pg.Catalog.ListChangedRanges(pg.Id, id)
            : query.Kind == ExtentKind.ChangedBefore
            && stat.OlderClone != 0
            && pg.Catalog.TryStat(pg.Id, olderId, out ObjectStat older)
                ? ObjectCloneQuery.ListChangesSinceClone(pg.Catalog, pg.Id, (olderId, older), stat)
            : pg.Catalog.ListAllocatedRanges(pg.Id, id, 0, stat.Size);
        return [.. ranges.Select(static r => new DataRange(r.Offset, r.End))];
    }
}
