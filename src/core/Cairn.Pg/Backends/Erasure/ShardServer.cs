using Cairn.Common;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Log;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>Answers requests for the local shard, and only ever with the version that they name.</summary>
internal sealed class ShardServer(ErasureBackend backend, PgContext pg)
{
    /// <summary>The requests that are being served, by sequence number.</summary>
    private readonly Dictionary<ulong, LocalRead> _running = [];

    private enum Phase
    {
        /// <summary>The store is reading the ranges.</summary>
        Reading,

        /// <summary>The store may still return ranges, but no reply will be sent.</summary>
        Abandoned,

        Done,
    }

    public void EndInterval()
    {
        foreach (LocalRead read in _running.Values)
        {
            read.Phase = Phase.Abandoned;
        }

        _running.Clear();
    }

    /// <summary>
    /// Abandons the reads of an object that is about to be overwritten, because they could mix its old and new content.
    /// The primary will repeat their requests.
    /// </summary>
    public void OnOverwrite(ObjectId id)
    {
        List<LocalRead> affected = [.. _running.Values.Where(read => read.Request.State.HeadId.Equals(id))];
        foreach (LocalRead read in affected)
        {
            read.Phase = Phase.Abandoned;
            _running.Remove(read.Request.Sequence);
        }
    }

    /// <summary>Starts reading from the store for a request, unless that request is already being served.</summary>
    /// <remarks>The requester, which may be this shard, never receives the reply within this call.</remarks>
    public void Serve(ShardRead request, PeerId requester)
    {
        LocalRead read = new(request, requester);
        if (!_running.TryAdd(request.Sequence, read))
        {
            return;
        }

        // The request may be for a snapshot clone, but its version is always that of the head (the current object).
        ObjectId head = request.State.HeadId;
        bool hasVersion = HasVersion(head, request.Version);
        if (hasVersion)
        {
            read.Extents = [.. request.Queries.Select(query => ListExtents(head, query))];
        }
        else
        {
            read.Error = $"version {request.Version} of {head} is not on {pg.Whoami}";
            read.LacksVersion = true;
        }

        // The reply must not be sent within this call. If no data is needed, an empty range is therefore read, because
        // the store reports its completion as a later event.
        bool needsData = hasVersion && request.Ranges.Count > 0;
        IReadOnlyList<DataRange> ranges = needsData ? request.Ranges : [new DataRange(0, 0)];
        ReadRanges(read, ranges);
    }

    private bool HasVersion(ObjectId head, Eversion version)
    {
        if (pg.Missing.Contains(head))
        {
            return false;
        }

        return pg.Catalog.TryStat(pg.Id, head, out ObjectStat stat) && stat.Version == version;
    }

    private void ReadRanges(LocalRead read, IReadOnlyList<DataRange> ranges)
    {
        read.RangesLeft = ranges.Count;
        if (ranges.Count > 1)
        {
            read.JoinedData = new byte[ranges.Sum(static r => (int)r.Length)];
        }

        ReadPurpose purpose = read.Request.IsRecovery ? ReadPurpose.Recovery : ReadPurpose.Client;
        int nextOffset = 0;
        foreach (DataRange range in ranges)
        {
            int offsetInReply = nextOffset;
            nextOffset += (int)range.Length;
            pg.Reads.Read(read.Request.State, range.From, (int)range.Length, purpose, result =>
                OnRangeRead(read, range, offsetInReply, result)
            );
        }
    }

    private void OnRangeRead(LocalRead read, DataRange range, int offsetInReply, DataRead result)
    {
        ReadOnlyMemory<byte> data = result.Data.GetValueOrDefault();
        if (range.Length > 0 && result.Data?.Length != (int)range.Length)
        {
            read.Error = result.Error ?? $"short read of {read.Request.State} on {pg.Whoami}";
        }
        else if (read.JoinedData is not null)
        {
            data.CopyTo(read.JoinedData.AsMemory(offsetInReply));
        }

        Invariant.Require(read.RangesLeft > 0, $"the store must return each range of {read.Request.State} only once");
        read.RangesLeft--;
        if (read.RangesLeft == 0 && read.Phase == Phase.Reading)
        {
            Reply(read, data);
        }
    }

    /// <summary>Ends a request, and sends its data or its error to the requester, which may be this shard.</summary>
    private void Reply(LocalRead read, ReadOnlyMemory<byte> lastRangeData)
    {
        ulong sequence = read.Request.Sequence;
        read.Phase = Phase.Done;
        bool wasRunning = _running.Remove(sequence);
        Invariant.Require(
            wasRunning,
            $"pg {pg.Id} must not answer the abandoned read {sequence} of {read.Request.State}"
        );

        ReadOnlyMemory<byte> data = default;
        bool hasSucceeded = read.Error.Length == 0;
        if (hasSucceeded)
        {
            // Several ranges have been joined in one buffer. A single range is sent without a copy.
            data = read.JoinedData is null ? lastRangeData : read.JoinedData;
        }

        ShardReadReply reply = new(sequence, read.Error, data, read.Extents)
        {
            Pg = pg.Id,
            Epoch = pg.Map.Epoch,
            LacksVersion = read.LacksVersion,
        };
        if (read.Requester == pg.Whoami)
        {
            backend.Reader.OnReply(reply);
        }
        else
        {
            pg.Send(read.Requester, reply);
        }
    }

    private DataRange[] ListExtents(ObjectId head, ExtentQuery query)
    {
        IReadOnlyList<StoredRange> ranges = ListStoredRanges(head.AtSnapshot(query.Snapshot), query.Kind);
        return [.. ranges.Select(static r => new DataRange(r.Offset, r.End))];
    }

    private IReadOnlyList<StoredRange> ListStoredRanges(ObjectId state, ExtentKind kind)
    {
        pg.Catalog.TryStat(pg.Id, state, out ObjectStat stat);
        if (kind == ExtentKind.ChangedAfter)
        {
            return pg.Catalog.ListChangedRanges(pg.Id, state);
        }

        if (kind == ExtentKind.ChangedBefore && stat.OlderClone != 0)
        {
            ObjectId olderClone = state.AtSnapshot(stat.OlderClone);
            if (pg.Catalog.TryStat(pg.Id, olderClone, out ObjectStat olderStat))
            {
                return ObjectCloneQuery.ListChangesSinceClone(pg.Catalog, pg.Id, (olderClone, olderStat), stat);
            }
        }

        // Without an older clone, the changes are those from an empty object, which are the allocated ranges.
        return pg.Catalog.ListAllocatedRanges(pg.Id, state, 0, stat.Size);
    }

    /// <summary>One attempt to serve a request. A request that is repeated after an overwrite gets a new one.</summary>
    private sealed class LocalRead(ShardRead request, PeerId requester)
    {
        public ShardRead Request { get; } = request;

        public PeerId Requester { get; } = requester;

        public Phase Phase { get; set; } = Phase.Reading;

        /// <summary>The number of ranges that the store has not returned yet.</summary>
        public int RangesLeft { get; set; }

        /// <summary>The content of all ranges, or null if there is only one, which is sent without a copy.</summary>
        public byte[]? JoinedData { get; set; }

        /// <summary>The answer to each of the request's queries.</summary>
        public IReadOnlyList<DataRange>[] Extents { get; set; } = [];

        /// <summary>Why the request has failed, or an empty string.</summary>
        public string Error { get; set; } = "";

        public bool LacksVersion { get; set; }
    }
}
