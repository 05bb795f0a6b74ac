using System.Buffers;
using System.Runtime.InteropServices;
using Cairn.Store.Devices;
using Cairn.Store.Segments;

namespace Cairn.Store.Commit;

/// <summary>
/// Writes appends to segments. Appends to the same segment are contiguous, even across transactions, so they are
/// coalesced into one write.
/// </summary>
internal sealed class AppendWriter
{
    private readonly HashSet<IBlockFile> _files = [];
    private readonly List<IoBuffer> _pieces = [];
    private readonly List<MemoryHandle> _pinned = [];
    private readonly List<AlignedBuffer> _copies = [];
    private Segment? _segment;
    private int _from;
    private int _to;

    /// <summary>
    /// Adds appends to a write group. Their memory must not change until <see cref="Complete"/> is called.
    /// </summary>
    public void Write(IEnumerable<PendingAppend> appends, WriteGroup group)
    {
        foreach (PendingAppend append in appends)
        {
            if (append.Segment != _segment || append.Position != _to)
            {
                Flush(group);
                _segment = append.Segment;
                _from = _to = append.Position;
            }

            _pieces.Add(PinAligned(append));
            _to += append.Length;
        }

        Flush(group);
    }

    /// <summary>Releases the memory of the appends. Must be called after the group has completed.</summary>
    /// <param name="sync">
    /// Whether to sync the files, so that all appends are on stable storage when this method returns.
    /// </param>
    public void Complete(bool sync)
    {
        _pinned.ForEach(static p => p.Dispose());
        _pinned.Clear();
        _copies.ForEach(static c => c.Dispose());
        _copies.Clear();
        foreach (IBlockFile file in sync ? _files : [])
        {
            file.Sync();
        }

        _files.Clear();
    }

    private void Flush(WriteGroup group)
    {
        if (_segment is { File: { } file })
        {
            file.Write(_from, CollectionsMarshal.AsSpan(_pieces), group);
            _files.Add(file);
        }

        _pieces.Clear();
        _segment = null;
    }

    private unsafe IoBuffer PinAligned(PendingAppend append)
    {
        MemoryHandle pinned = append.Pin();
        _pinned.Add(pinned);
        var bytes = new ReadOnlySpan<byte>(pinned.Pointer, append.Length);
        if (BulkData.IsAligned(bytes))
        {
            return new IoBuffer((byte*)pinned.Pointer, append.Length);
        }

        // The submitter's array is not pinned, and the garbage collector has moved it since it was checked.
        var aligned = new AlignedBuffer(append.Length);
        _copies.Add(aligned);
        bytes.CopyTo(aligned.Span);
        return aligned.AsIoBuffer(append.Length);
    }
}
