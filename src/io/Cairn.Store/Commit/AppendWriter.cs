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
    private readonly List<MemoryHandle> _pinned = [];
    private readonly List<AlignedBuffer> _copies = [];

    // These fields describe the run of contiguous appends that will become the next write.
    private readonly List<IoBuffer> _runPieces = [];
    private Segment? _runSegment;
    private int _runStart;
    private int _runEnd;

    /// <summary>
    /// Adds appends to a write group. Their memory must not change until <see cref="Complete"/> is called.
    /// </summary>
    public void Write(IEnumerable<PendingAppend> appends, WriteGroup group)
    {
        foreach (PendingAppend append in appends)
        {
            bool continuesRun = append.Segment == _runSegment && append.Position == _runEnd;
            if (!continuesRun)
            {
                FlushRun(group);
                _runSegment = append.Segment;
                _runStart = append.Position;
                _runEnd = append.Position;
            }

            _runPieces.Add(PinAligned(append));
            _runEnd += append.Length;
        }

        FlushRun(group);
    }

    /// <summary>Releases the memory of the appends. Must be called after the group has completed.</summary>
    /// <param name="sync">
    /// Whether to sync the files, so that all appends are on stable storage when this method returns.
    /// </param>
    public void Complete(bool sync)
    {
        ReleaseMemory();

        if (sync)
        {
            foreach (IBlockFile file in _files)
            {
                file.Sync();
            }
        }

        _files.Clear();
    }

    private void ReleaseMemory()
    {
        foreach (MemoryHandle handle in _pinned)
        {
            handle.Dispose();
        }

        _pinned.Clear();

        foreach (AlignedBuffer copy in _copies)
        {
            copy.Dispose();
        }

        _copies.Clear();
    }

    /// <summary>Adds the current run, if there is one, to the group as a single write.</summary>
    private void FlushRun(WriteGroup group)
    {
        IBlockFile? file = _runSegment?.File;
        if (file is not null)
        {
            file.Write(_runStart, CollectionsMarshal.AsSpan(_runPieces), group);
            _files.Add(file);
        }

        _runPieces.Clear();
        _runSegment = null;
    }

    /// <summary>
    /// Returns the bytes of an append at a fixed, block-aligned address, and copies them if necessary.
    /// </summary>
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
