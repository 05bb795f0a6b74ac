using System.Diagnostics;
using Cairn.Common;
using Cairn.Erasure;
using Cairn.Objects;
using Cairn.Pg.Buffers;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Recovery;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// Fills a chunk that <see cref="ShardPushBuilder"/> has outlined with the data of one shard. For an object with
/// clones, it first asks the shards which ranges differ from the previous clone. Only those are decoded and written, so
/// that the new shard's clones share their data too.
/// </summary>
/// <param name="backend">The PG's backend.</param>
/// <param name="transfer">The transfer that the chunk belongs to.</param>
/// <param name="outline">The chunk. It has no data, so it can be kept while the shards are read.</param>
/// <param name="shard">The shard to rebuild.</param>
/// <param name="onRebuilt">Receives the chunk, or null and the reason why it cannot be rebuilt.</param>
[Borrows(Until.InputEnds)]
internal sealed class ChunkRebuild(
    ErasureBackend backend,
    RecoveryOp transfer,
    Push outline,
    int shard,
    Action<Push?, string> onRebuilt
) : IGatherObserver
{
    private readonly ObjectId _state = outline.Object.AtSnapshot(outline.CloneInfo?.Snapshot ?? ObjectId.Head);

    /// <summary>The ranges of the shard to decode. They are narrowed to the changes, once those are known.</summary>
    private List<ByteRange> _ranges = [.. outline.Extents.Select(static r => new ByteRange(r.From, r.To))];

    private Phase _phase = Phase.NotStarted;

    private enum Phase
    {
        NotStarted,

        /// <summary>The shards are listing the ranges that differ from the previous clone.</summary>
        ListingChanges,

        /// <summary>The shard's data is being read, or decoded from the other shards.</summary>
        Decoding,

        Done,
    }

    /// <summary>Starts the rebuild. It ends within this call if the chunk has no ranges.</summary>
    public void Start()
    {
        bool buildsOnPreviousClone = outline.CloneInfo is not null && outline.Since == Eversion.Zero;
        if (buildsOnPreviousClone && _ranges.Count == 1)
        {
            StartListingChanges();
        }
        else
        {
            StartDecoding();
        }
    }

    public void OnGathered(GatherResult result)
    {
        if (result.Error is not null)
        {
            _phase = Phase.Done;
            onRebuilt(null, result.Error);
            return;
        }

        switch (_phase)
        {
            case Phase.ListingChanges:
                OnChangesListed(result.Extents[0]);
                break;
            case Phase.Decoding:
                OnDecoded(result.Data, result.Lost);
                break;
            default:
                throw new UnreachableException($"a chunk rebuild does not gather in phase {_phase}");
        }
    }

    private void StartListingChanges()
    {
        _phase = Phase.ListingChanges;
        ExtentQuery query = new(_state.Snapshot, ExtentKind.ChangedBefore);
        Gather(ranges: [], [query]);
    }

    private void OnChangesListed(List<ByteRange>[] changesByShard)
    {
        // A parity shard changes wherever any data shard does.
        bool isParity = shard >= backend.DataShards;
        IEnumerable<ByteRange> changes = isParity ? changesByShard.SelectMany(static r => r) : changesByShard[shard];

        // A block that is lost in the previous clone may be decodable here, because other shards were overwritten.
        changes = changes.Concat(transfer.LostRanges);

        ByteRange chunk = _ranges[0];
        List<ByteRange> changesInChunk = ByteRange.Merge(changes.Select(chunk.Intersect));
        if (changesInChunk.Count <= DeltaPushBuilder.MaxParts)
        {
            _ranges = changesInChunk;
        }

        StartDecoding();
    }

    private void StartDecoding()
    {
        if (_ranges.Count == 0)
        {
            Finish(outline with { Extents = [] });
            return;
        }

        _phase = Phase.Decoding;
        Gather([.. _ranges.Select(range => new ShardRange(shard, range))], queries: []);
    }

    /// <summary>
    /// Finishes the chunk by adding the decoded bytes of each range to its outline. The outline is a push (the message
    /// that carries recovered data to an OSD) that has only metadata so far.
    /// </summary>
    private void OnDecoded(ReadOnlyMemory<byte>[] decoded, IReadOnlyList<ByteRange> lost)
    {
        Invariant.Require(
            decoded.Length == _ranges.Count,
            $"every range of shard {shard} of {_state} must be decoded before it is pushed"
        );

        // Data has all decoded bytes. Extents lists only the blocks that are not all zeros, and the rest become holes.
        var data = new DataPart[_ranges.Count];
        List<DataRange> extents = [];
        for (int i = 0; i < _ranges.Count; i++)
        {
            Invariant.Require(
                decoded[i].Length == _ranges[i].Length,
                $"shard {shard} of {_state} must be decoded completely at offset {_ranges[i].From}"
            );
            data[i] = new DataPart(_ranges[i].From, decoded[i]);

            AddDataExtents(extents, new RangeWrite(_ranges[i], decoded[i]));
        }

        transfer.LostRanges = ByteRange.Merge(transfer.LostRanges.Concat(lost));
        Finish(outline with { Data = data, Extents = extents.ToArray(), Lost = ClipToShard(lost) });
    }

    /// <summary>A shard is known to be empty beyond its length, so nothing is lost there.</summary>
    private DataRange[] ClipToShard(IReadOnlyList<ByteRange> lost)
    {
        ByteRange wholeShard = new(0, backend.Layout.GetShardBytes(shard, outline.Size));
        List<ByteRange> clipped = ByteRange.Merge(lost.Select(wholeShard.Intersect));
        return [.. clipped.Select(static r => new DataRange(r.From, r.To))];
    }

    /// <summary>
    /// Adds the parts of a decoded range that hold data. Decoding cannot distinguish holes from zeroes, so all blocks
    /// of zeroes become holes.
    /// </summary>
    private static void AddDataExtents(List<DataRange> extents, RangeWrite decoded)
    {
        foreach (ByteRange blocks in decoded.FindDataBlocks())
        {
            extents.Add(new DataRange(blocks.From, blocks.To));
        }
    }

    private void Gather(IReadOnlyList<ShardRange> ranges, IReadOnlyList<ExtentQuery> queries)
    {
        // A repair discards the old shard, whose unreadable block may become readable again, so it must omit nothing.
        GatherRequest request = new(_state, outline.Version, ranges, queries, IsRecovery: true)
        {
            MayOmitLostBlocks = !transfer.IsRepair,
        };
        backend.Reader.Gather(request, this);
    }

    private void Finish(Push chunk)
    {
        Invariant.Require(_phase != Phase.Done, $"a chunk of shard {shard} of {_state} must be rebuilt only once");

        _phase = Phase.Done;
        onRebuilt(chunk, "");
    }
}
