using Cairn.Common;
using Cairn.Store.Extents;

namespace Cairn.Store.Staging;

/// <summary>All staged writes, oldest first. Guarded by the store's lock.</summary>
/// <remarks>
/// The writes form a list that is linked through <see cref="StagedBlob.Newer"/>. Its older part has been deferred to
/// the destager. The rest are candidates for the <see cref="InPlaceDestager"/>, which drops or defers each one in turn.
/// </remarks>
internal sealed class StagingTable
{
    private readonly Dictionary<StagedWriteId, StagedBlob> _byId = [];
    private StagedBlob? _newest;

    /// <summary>The newest write that has been deferred to the destager.</summary>
    private StagedBlob? _lastDeferred;

    /// <summary>The total bytes of staged data.</summary>
    public long Bytes { get; private set; }

    /// <summary>
    /// The memory used by the staged writes. Limits apply to this value, since tiny writes take far more memory than
    /// their data.
    /// </summary>
    public long MemoryBytes { get; private set; }

    public int Count => _byId.Count;

    /// <summary>
    /// The oldest transaction whose data is only in the WAL. The WAL must be retained from this point.
    /// </summary>
    public ulong? OldestSequence => Oldest?.Id.Sequence;

    public StagedBlob? Oldest { get; private set; }

    /// <summary>The oldest write that has not been deferred to the destager.</summary>
    public StagedBlob? NextCandidate => _lastDeferred is null ? Oldest : _lastDeferred.Newer;

    /// <summary>Adds a write and takes over the caller's reference to it. IDs must be increasing.</summary>
    public void Add(StagedBlob blob)
    {
        Invariant.Require(
            _newest is null || IsOlder(_newest.Id, blob.Id),
            $"staged write {blob.Id} must be added in order, because the oldest one retains the WAL"
        );

        _byId.Add(blob.Id, blob);
        Bytes += blob.Length;
        MemoryBytes += blob.MemoryBytes;
        if (_newest is null)
        {
            Oldest = blob;
        }
        else
        {
            _newest.Newer = blob;
        }

        _newest = blob;
    }

    public StagedBlob Get(StagedWriteId id)
    {
        Invariant.Require(
            _byId.TryGetValue(id, out StagedBlob? blob),
            $"staged write {id} is missing, but an extent still refers to it"
        );
        return blob;
    }

    public bool Contains(StagedWriteId id) => _byId.ContainsKey(id);

    /// <summary>Lists the chunks that may refer to staged data.</summary>
    public List<ChunkId> ListChunks()
    {
        List<ChunkId> chunks = [];
        foreach (StagedBlob blob in _byId.Values)
        {
            if (blob.ExtentRefs <= 0)
            {
                continue;
            }

            for (int i = 0; i < blob.ChunkCount; i++)
            {
                chunks.Add(blob.GetChunk(i));
            }
        }

        return chunks;
    }

    /// <summary>Records a new extent in a chunk that refers to this data.</summary>
    public void AddReference(StagedWriteId id, ChunkId chunk)
    {
        StagedBlob blob = Get(id);
        blob.ExtentRefs++;
        blob.AddChunk(chunk);
    }

    /// <summary>Records the removal of an extent that referred to this data.</summary>
    public void RemoveReference(StagedWriteId id)
    {
        StagedBlob blob = Get(id);
        Invariant.Require(--blob.ExtentRefs >= 0, "the reference count of a staged write is negative");
    }

    /// <summary>Defers this write and all earlier ones to the destager. Only the destager drops them.</summary>
    public void DeferToDestager(StagedBlob blob)
    {
        if (_lastDeferred is null || IsOlder(_lastDeferred.Id, blob.Id))
        {
            _lastDeferred = blob;
        }
    }

    /// <summary>Drops the oldest write or the next candidate, which must be unreferenced.</summary>
    public void Drop(StagedBlob blob)
    {
        Invariant.Require(blob.ExtentRefs == 0, $"staged write {blob.Id} is in use");
        Unlink(blob);

        _byId.Remove(blob.Id);
        Bytes -= blob.Length;
        MemoryBytes -= blob.MemoryBytes;
        blob.Release();
    }

    /// <summary>
    /// Removes a write from the singly linked list of writes, which runs from Oldest to _newest through Newer. The list
    /// has no backward links, so only two writes can be removed: the oldest, which has no predecessor, and
    /// NextCandidate, which directly follows the write that _lastDeferred points to.
    /// </summary>
    private void Unlink(StagedBlob blob)
    {
        if (ReferenceEquals(blob, Oldest))
        {
            UnlinkOldest(blob);
            return;
        }

        Invariant.Require(
            ReferenceEquals(blob, NextCandidate),
            $"staged write {blob.Id} is neither the oldest write nor the next candidate"
        );

        // _lastDeferred is not null here. If it were, NextCandidate would be Oldest, which was handled above.
        StagedBlob predecessor = _lastDeferred!;
        predecessor.Newer = blob.Newer;
        if (ReferenceEquals(blob, _newest))
        {
            _newest = predecessor;
        }
    }

    private void UnlinkOldest(StagedBlob oldest)
    {
        Oldest = oldest.Newer;
        if (ReferenceEquals(oldest, _lastDeferred))
        {
            _lastDeferred = null;
        }

        if (ReferenceEquals(oldest, _newest))
        {
            _newest = null;
        }
    }

    private static bool IsOlder(StagedWriteId first, StagedWriteId second)
    {
        if (first.Sequence != second.Sequence)
        {
            return first.Sequence < second.Sequence;
        }

        return first.WriteIndex < second.WriteIndex;
    }
}
