using System.Runtime.CompilerServices;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Clones;

/// <summary>
/// The data that a clone shows where it has no object of its own: its parent at a snapshot. That never changes, so whatever is learned
/// about it can be cached for good.
/// </summary>
/// <param name="parent">The parent, opened at the snapshot. This object disposes it.</param>
/// <param name="shown">The overlap with the parent: beyond this many bytes the clone shows nothing of it.</param>
internal sealed class ParentLayer(Volume parent, long shown) : IAsyncDisposable
{
    private readonly ObjectBitmap _objects = new();
    private readonly SemaphoreSlim _asking = new(1, 1);
    private readonly int _shift = int.Log2(parent.Info.ObjectSize);

    private long _size = shown;

    public long Size => Volatile.Read(ref _size);

    /// <summary>How many objects of the clone the parent may have something for.</summary>
    public long Objects => (Size + (1L << _shift) - 1) >> _shift;

    /// <summary>
    /// Stops showing the parent, once the clone has copied everything. An object that the clone lacks from then on was removed.
    /// </summary>
    public void Leave() => Volatile.Write(ref _size, 0);

    /// <summary>
    /// Whether the parent has anything for this object of the clone. An object that only hides a grandparent's data counts, too.
    /// </summary>
    public ValueTask<bool> HasAsync(long number) => number >= Objects ? ValueTask.FromResult(false)
        : _objects.Knows(number) ? ValueTask.FromResult(_objects.MayExist(number))
        : new ValueTask<bool>(AskAsync(number));

    /// <summary>Reads a piece that lies in one object.</summary>
    /// <returns>The piece, which the caller must dispose.</returns>
    public async ValueTask<VolumePiece> ReadAsync(long offset, int length)
    {
        int there = (int)Math.Clamp(Size - offset, 0, length);
        return there > 0 && await HasAsync(offset >> _shift).ConfigureAwait(false)
            ? new VolumePiece((await parent.ReadPieceAsync(offset, there).ConfigureAwait(false)).Stored, length)
            : new VolumePiece(null, length);
    }

    /// <summary>Where the parent has data within a range of one object, in order and without gaps.</summary>
    public async Task<IReadOnlyList<VolumeExtent>> MapAsync(long offset, long length)
    {
        List<VolumeExtent> extents = [];
        long there = Math.Clamp(Size - offset, 0, length);
        there = there > 0 && await HasAsync(offset >> _shift).ConfigureAwait(false) ? there : 0;
        if (there > 0)
        {
            await foreach (VolumeExtent extent in parent.MapAsync(offset, there).ConfigureAwait(false))
            {
                extents.Add(extent);
            }
        }

        if (there < length)
        {
            extents.Add(new VolumeExtent(offset + there, length - there, false));
        }

        return extents;
    }

    /// <summary>Those objects of the clone that the parent has something for.</summary>
    /// <param name="to">The end of the range, exclusive.</param>
    public async IAsyncEnumerable<long> ListAsync(
        long from, long to, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        to = Math.Min(to, Objects);
        while (from < to)
        {
            cancellationToken.ThrowIfCancellationRequested();
            if (await HasAsync(from).ConfigureAwait(false))
            {
                yield return from;
            }

            from = _objects.NextOf(from + 1, to); // It stops where nothing is known yet, too.
        }
    }

    public ValueTask DisposeAsync() => parent.DisposeAsync();

    private async Task<bool> AskAsync(long number)
    {
        await _asking.WaitAsync().ConfigureAwait(false);
        try
        {
            if (!_objects.Knows(number))
            {
                int chunk = ObjectBitmap.ChunkOf(number);
                long start = (long)chunk * ObjectBitmap.ChunkObjects;
                int count = (int)Math.Min(Objects - start, ObjectBitmap.ChunkObjects);
                _objects.Learn(chunk, await parent.CloneLayer.FindShownAsync(start, count).ConfigureAwait(false));
            }

            return _objects.MayExist(number);
        }
        finally
        {
            _asking.Release();
        }
    }
}
