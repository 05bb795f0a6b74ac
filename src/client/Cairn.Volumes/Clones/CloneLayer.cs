using System.Collections;
using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Objects.Operations;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Clones;

/// <summary>Lays a clone's own objects over those of its parent.</summary>
/// <remarks>
/// An object of the clone hides everything that the parent has in its place. So the first write to a part of an object brings the rest up
/// from the parent, and a discard leaves an empty object. No object is removed while the volume is open. Others may still read it as a
/// clone after the last object has been brought up.
/// </remarks>
internal sealed class CloneLayer(Volume volume, PoolContext objects, VolumeHold hold)
{
    /// <summary>
    /// A shorter run of zeroes between two pieces of data is written with them, because each separate piece has a cost too.
    /// </summary>
    private const int GapBytesMin = 32 << 10;

    /// <summary>At most this many bytes are brought up from the parent at a time. Thousands of first writes may come at once.</summary>
    private const int BroughtUpBytesMax = 32 << 20;

    private readonly int _shift = int.Log2(volume.Info.ObjectSize);

    private readonly ConcurrentDictionary<long, Task> _bringingUp = [];
    private readonly SemaphoreSlim _roomToBringUp = new(Math.Max(1, BroughtUpBytesMax / volume.Info.ObjectSize));

    /// <summary>
    /// Holds the objects that the clone certainly has. An object that the cluster finds may have been removed, since a PG's primary does
    /// not know that while it lacks the object. Taking such an object for the clone's own would hide the parent's data.
    /// </summary>
    private readonly ObjectBitmap _own = new();

    /// <summary>Finds out which of these objects exist in the volume itself or show from its parent.</summary>
    public async Task<BitArray> FindShownAsync(long first, int count)
    {
        BitArray found = await hold.FindAsync(first, count).ConfigureAwait(false);
        if (volume.Parent is { } parent)
        {
            await foreach (long number in parent.ListAsync(first, first + count).ConfigureAwait(false))
            {
                found[(int)(number - first)] = true;
            }
        }

        return found;
    }

    /// <summary>Gives the clone an object with all that its parent has there, unless it has one.</summary>
    /// <param name="isAdvice">See <see cref="Volume.ChangeAsync(long, IReadOnlyList{ObjectOp}, bool)"/>.</param>
    /// <returns>True if there was anything to do.</returns>
    public async ValueTask<bool> BringUpAsync(long number, bool isAdvice = false)
    {
        bool isDone = false;
        await hold.EnsureAsync(number, number).ConfigureAwait(false);
        while (!IsOwn(number) && await volume.Parent!.HasAsync(number).ConfigureAwait(false))
        {
            TaskCompletionSource mine = new(TaskCreationOptions.RunContinuationsAsynchronously);
            Task first = _bringingUp.GetOrAdd(number, mine.Task);
            if (first != mine.Task)
            {
                await first.ConfigureAwait(false);
                continue; // If it failed, it is up to us.
            }

            try
            {
                isDone = await BringUpOnceAsync(number, isAdvice).ConfigureAwait(false);
            }
            finally
            {
                _bringingUp.TryRemove(number, out _);
                mine.SetResult();
            }
        }

        return isDone;
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    public async ValueTask WriteOverParentAsync(long offset, ReadOnlyMemory<byte> data)
    {
        volume.Independence?.Begin(volume);
        long number = offset >> _shift;
        bool hidesAll = volume.InObject(offset) == 0 && offset + data.Length >= Math.Min((number + 1) << _shift, volume.Parent!.Size);
        if (!hidesAll)
        {
            await BringUpAsync(number).ConfigureAwait(false);
        }

        await volume.ChangeAsync(number, new WriteOp((ulong)volume.InObject(offset), data)).ConfigureAwait(false);
        NoteOwn(number); // Only now: had it failed, what the parent has there would still have to come up.
    }

    /// <summary>Lists the objects in a range that the clone has or that show from its parent.</summary>
    public async IAsyncEnumerable<long> ShownInAsync(ParentLayer parent, long offset, long end)
    {
        (long next, long to) = (offset >> _shift, volume.CountObjects(end));
        await foreach (long below in parent.ListAsync(next, to).ConfigureAwait(false))
        {
            for (; (next = hold.Objects.NextOf(next, below)) < below; next++)
            {
                yield return next;
            }

            yield return below;
            next = below + 1;
        }

        for (; (next = hold.Objects.NextOf(next, to)) < to; next++)
        {
            yield return next;
        }
    }

    /// <summary>Clears a part of an object so that nothing of the parent shows there.</summary>
    /// <param name="isAdvice">
    /// Says that nobody claims to rely on the zeroes. The parent is hidden all the same: a file system over a loop device does rely on
    /// them, and its discards and zeroes arrive here alike.
    /// </param>
    /// <returns>False if the parent has nothing there. The caller then clears the object as in any volume.</returns>
    public async ValueTask<bool> TryHideAsync(long number, long from, long to, bool isAdvice)
    {
        if (volume.Parent is not { } parent || !await parent.HasAsync(number).ConfigureAwait(false))
        {
            return false;
        }

        volume.Independence?.Begin(volume);
        long start = number << _shift;
        bool isWhole = from <= start && to >= start + volume.Info.ObjectSize;
        if (isWhole)
        {
            await volume.ChangeAsync(number, new WriteFullOp(default), isAdvice).ConfigureAwait(false);
            NoteOwn(number);
        }
        else
        {
            await BringUpAsync(number, isAdvice).ConfigureAwait(false);
            from = Math.Max(from, start);
            to = Math.Min(to, start + volume.Info.ObjectSize);
            await volume.ChangeAsync(number, new ZeroOp((ulong)(from - start), (ulong)(to - from)), isAdvice).ConfigureAwait(false);
        }

        return true;
    }

    private bool IsOwn(long number) => _own.Knows(number) && _own.MayExist(number);

    private void NoteOwn(long number)
    {
        hold.Objects.Add(number);
        if (!_own.Knows(number))
        {
            _own.Learn(ObjectBitmap.ChunkOf(number), new BitArray(ObjectBitmap.ChunkObjects));
        }

        _own.Add(number);
    }

    /// <summary>Asks for the object itself. The answer waits until the PG's primary has the object, or knows that it was removed.</summary>
    public async Task<bool> HasObjectAsync(long number)
    {
        try
        {
            await objects.StatAsync(VolumeNames.ObjectName(number)).ConfigureAwait(false);
            return true;
        }
        catch (ObjectNotFoundException)
        {
            return false;
        }
    }

    /// <returns>False if the clone had the object already.</returns>
    private async Task<bool> BringUpOnceAsync(long number, bool isAdvice)
    {
        if (hold.Objects.MayExist(number) && await HasObjectAsync(number).ConfigureAwait(false))
        {
            NoteOwn(number);
            return false;
        }

        await _roomToBringUp.WaitAsync().ConfigureAwait(false);
        try
        {
            // The buffer goes back to its pool only after it was sent. After an error, somebody may still be using it.
            VolumePiece piece = await volume.Parent!.ReadAsync(number << _shift, volume.Info.ObjectSize).ConfigureAwait(false);
            try
            {
                // Another attempt of ours, or a write of the whole object, may be under way. In that case this one must do nothing.
                await volume.ChangeAsync(number, [new CreateOp(Exclusive: true), .. WritesOf(piece.Data)], isAdvice).ConfigureAwait(false);
            }
            catch (ObjectExistsException)
            {
            }

            piece.Dispose();
        }
        finally
        {
            _roomToBringUp.Release();
        }

        NoteOwn(number);
        return true;
    }

    /// <summary>Returns the writes that give an empty object this data. They leave out long runs of zeroes.</summary>
    private static IEnumerable<ObjectOp> WritesOf(ReadOnlyMemory<byte> data)
    {
        for (int at = 0; at < data.Length;)
        {
            int first = data.Span[at..].IndexOfAnyExcept((byte)0);
            if (first < 0)
            {
                yield break;
            }

            int start = (at + first) & -Volume.SectorBytes;
            int end = start;
            do
            {
                // The piece ends at the next block that begins a long enough run of zeroes.
                end = Math.Min(data.Length, end + Volume.SectorBytes);
            }
            while (end < data.Length && data.Span[end..Math.Min(data.Length, end + GapBytesMin)].ContainsAnyExcept((byte)0));

            yield return new WriteOp((ulong)start, data[start..end]);
            at = end;
        }
    }
}
