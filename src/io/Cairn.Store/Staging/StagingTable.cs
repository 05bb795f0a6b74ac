using Cairn.Common;
using Cairn.Store.Extents;

namespace Cairn.Store.Staging;

/// <summary>All staged writes, oldest first. The store's lock guards them.</summary>
internal sealed class StagingTable
{
    private readonly Dictionary<StagedId, StagedBlob> _byId = [];
    private StagedBlob? _newest;

    /// <summary>The newest write that stays until the destager has moved it.</summary>
    private StagedBlob? _left;

    /// <summary>The total bytes of staged data.</summary>
    public long Bytes { get; private set; }

    /// <summary>How much memory they take. The limits are about this, since writes of a few bytes take far more than their data.</summary>
    public long MemoryBytes { get; private set; }

    public int Count => _byId.Count;

    /// <summary>The oldest transaction whose data is only in the WAL. The WAL must be kept from here on.</summary>
    public ulong? OldestSequence => Oldest?.Id.Sequence;

    public StagedBlob? Oldest { get; private set; }

    /// <summary>The oldest write that was not left to the destager.</summary>
    public StagedBlob? Next => _left is null ? Oldest : _left.Newer;

    /// <summary>Adds a write, and takes over the caller's reference to it. Ids grow.</summary>
    public void Add(StagedBlob blob)
    {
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

    public StagedBlob Get(StagedId id)
    {
        Invariant.Require(_byId.TryGetValue(id, out StagedBlob? blob), $"staged write {id} is gone while an extent refers to it");
        return blob;
    }

    public bool Contains(StagedId id) => _byId.ContainsKey(id);

    /// <summary>Notes that a chunk has one more extent that refers to this data.</summary>
    public void Refer(StagedId id, ulong uid, uint chunk)
    {
        StagedBlob blob = Get(id);
        blob.Uses++;
        blob.AddChunk(uid, chunk);
    }

    /// <summary>Notes that a chunk has one extent less that refers to this data.</summary>
    public void Forget(StagedId id)
    {
        StagedBlob blob = Get(id);
        Invariant.Require(--blob.Uses >= 0, "a staged write cannot have less than no uses");
    }

    /// <summary>Leaves this write, and all before it, to the destager. Nobody else drops them.</summary>
    public void Leave(StagedBlob blob)
    {
        if (_left is null || _left.Id.Sequence < blob.Id.Sequence
            || (_left.Id.Sequence == blob.Id.Sequence && _left.Id.Write < blob.Id.Write))
        {
            _left = blob;
        }
    }

    /// <summary>Drops the oldest write, or the next one, which nothing uses any more.</summary>
    public void Drop(StagedBlob blob)
    {
        Invariant.Require(blob.Uses == 0, $"staged write {blob.Id} is in use");
        StagedBlob? before = null;
        if (ReferenceEquals(blob, Oldest))
        {
            Oldest = blob.Newer;
            _left = ReferenceEquals(blob, _left) ? null : _left;
        }
        else
        {
            Invariant.Require(ReferenceEquals(blob, Next), $"staged write {blob.Id} is neither the oldest nor the next");
            before = _left;
            before!.Newer = blob.Newer;
        }

        if (ReferenceEquals(blob, _newest))
        {
            _newest = before;
        }

        _byId.Remove(blob.Id);
        Bytes -= blob.Length;
        MemoryBytes -= blob.MemoryBytes;
        blob.Release();
    }
}
