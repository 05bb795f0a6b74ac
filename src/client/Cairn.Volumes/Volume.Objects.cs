using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Objects.Operations;
using Cairn.Volumes.Directory;

namespace Cairn.Volumes;

// This part maps a volume's bytes to its objects.
public sealed partial class Volume
{
    internal const int SectorBytes = 4096;

    /// <summary>A large operation works on this many objects at a time.</summary>
    internal const int ObjectsAtATime = 32;

    private const int ZeroBytes = 1 << 20;

    private static readonly Lazy<byte[]> s_zeroes = new(static () => new byte[ZeroBytes]);

    /// <summary>Reads a piece that lies in one object.</summary>
    /// <returns>The piece, which the caller must dispose.</returns>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    internal async ValueTask<VolumePiece> ReadPieceAsync(long offset, int length)
    {
        long number = offset >> _shift;
        long shown = Parent?.Size ?? 0;
        if (_hold.IsAbsent(number))
        {
            return await ReadBelowAsync(offset, length, shown).ConfigureAwait(false);
        }

        try
        {
            return new VolumePiece(
                await _data.ReadBufferAsync(VolumeNames.ObjectName(number), InObject(offset), length).ConfigureAwait(false), length);
        }
        catch (ObjectNotFoundException)
        {
            return await ReadBelowAsync(offset, length, shown).ConfigureAwait(false);
        }
    }

    /// <summary>Returns how many of the bytes from this offset on lie in the same object.</summary>
    internal int PieceLength(long offset, long length) => (int)Math.Min(length, Info.ObjectSize - InObject(offset));

    /// <summary>Waits as long as the volume's limits demand.</summary>
    internal ValueTask WaitForTurnAsync(long bytes) => _throttle.IsOff ? ValueTask.CompletedTask : _throttle.WaitAsync(bytes);

    /// <summary>Reads where the volume had no object. If a clone has left its parent since, it has the object by now.</summary>
    /// <param name="shown">How much of the parent the volume showed before the object was looked for.</param>
    private async ValueTask<VolumePiece> ReadBelowAsync(long offset, int length, long shown)
    {
        if (Parent is not { } parent)
        {
            return new VolumePiece(null, length);
        }

        try
        {
            VolumePiece piece = await parent.ReadAsync(offset, length).ConfigureAwait(false);
            if (parent.Size == shown)
            {
                return piece;
            }

            piece.Dispose();
        }
        catch (SnapshotNotFoundException)
        {
            // The parent's snapshot may be removed as soon as the clone has all that it needs.
            if (parent.Size == shown && !await CloneLayer.HasObjectAsync(offset >> _shift).ConfigureAwait(false))
            {
                throw;
            }
        }

        return await ReadPieceAsync(offset, length).ConfigureAwait(false);
    }

    internal long InObject(long offset) => offset & ((1L << _shift) - 1);

    internal long CountObjects(long size) => (size + (1L << _shift) - 1) >> _shift;

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<int> ReadCoreAsync(long offset, Memory<byte> destination)
    {
        await WaitForTurnAsync(destination.Length).ConfigureAwait(false);
        if (PieceLength(offset, destination.Length) == destination.Length)
        {
            using VolumePiece only = await ReadPieceAsync(offset, destination.Length).ConfigureAwait(false);
            only.CopyTo(destination.Span);
            return destination.Length;
        }

        List<Task> pieces = [];
        for (int at = 0; at < destination.Length;)
        {
            int length = PieceLength(offset + at, destination.Length - at);
            pieces.Add(CopyPieceAsync(offset + at, destination.Slice(at, length)));
            at += length;
        }

        await Task.WhenAll(pieces).ConfigureAwait(false);
        return destination.Length;
    }

    private async Task CopyPieceAsync(long offset, Memory<byte> destination)
    {
        using VolumePiece piece = await ReadPieceAsync(offset, destination.Length).ConfigureAwait(false);
        piece.CopyTo(destination.Span);
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    private async ValueTask WriteCoreAsync(long offset, ReadOnlyMemory<byte> data)
    {
        Writing.WriteOrder.Turn turn = _order.Enter(offset, data.Length);
        try
        {
            await turn.Begin.ConfigureAwait(false);
            await WaitForTurnAsync(data.Length).ConfigureAwait(false);
            await _hold.EnsureAsync(offset >> _shift, (offset + data.Length - 1) >> _shift).ConfigureAwait(false);
            if (PieceLength(offset, data.Length) == data.Length)
            {
                await WritePieceAsync(offset, data).ConfigureAwait(false);
                return;
            }

            List<Task> pieces = [];
            for (int at = 0; at < data.Length;)
            {
                int length = PieceLength(offset + at, data.Length - at);
                pieces.Add(WritePieceAsync(offset + at, data.Slice(at, length)).AsTask());
                at += length;
            }

            await Task.WhenAll(pieces).ConfigureAwait(false);
        }
        finally
        {
            _order.Leave(turn);
        }
    }

    private async ValueTask WriteStoredZeroesAsync(long offset, long length)
    {
        for (long end = offset + length; offset < end;)
        {
            int piece = (int)Math.Min(ZeroBytes - (offset & (ZeroBytes - 1)), end - offset);
            await WriteCoreAsync(offset, s_zeroes.Value.AsMemory(0, piece)).ConfigureAwait(false);
            offset += piece;
        }
    }

    /// <summary>Removes the objects that lie wholly in the range, and zeroes the parts of the others, as far as they exist.</summary>
    /// <param name="isAdvice">Nobody relies on the zeroes.</param>
    private async ValueTask ClearCoreAsync(long offset, long length, bool isAdvice = false)
    {
        // A volume may end within an object. A range that reaches that end covers the rest of the object, so the object can go. If the
        // volume grows meanwhile, a write behind the old end has to wait.
        long end = offset + length;
        long objectEnd = CountObjects(end) << _shift;
        bool isToEnd = end >= Size;
        Writing.WriteOrder.Turn turn = _order.Enter(offset, (isToEnd ? objectEnd : end) - offset);
        try
        {
            await turn.Begin.ConfigureAwait(false);
            end = isToEnd && end >= Size ? objectEnd : end; // If it grew before, there may be something behind that end.
            await WaitForTurnAsync(0).ConfigureAwait(false);
            await _hold.EnsureAsync(offset >> _shift, (end - 1) >> _shift).ConfigureAwait(false);
            await Parallel.ForEachAsync(
                Parent is null
                    ? _hold.ExistingAsync(offset >> _shift, CountObjects(end))
                    : CloneLayer.ShownInAsync(Parent, offset, end),
                new ParallelOptions { MaxDegreeOfParallelism = ObjectsAtATime },
                (number, _) => ClearObjectAsync(number, offset, end, isAdvice)).ConfigureAwait(false);
        }
        finally
        {
            _order.Leave(turn);
        }
    }

    /// <summary>Removes what lies behind the volume's end, and was part of it once.</summary>
    internal ValueTask ClearBehindAsync(long before) => before > Size ? ClearCoreAsync(Size, before - Size) : ValueTask.CompletedTask;

    private async ValueTask ClearObjectAsync(long number, long from, long to, bool isAdvice)
    {
        try
        {
            await ClearObjectCoreAsync(number, from, to, isAdvice).ConfigureAwait(false);
        }
        catch (NoSpaceException) when (isAdvice)
        {
            // In a full pool only removing works. If we waited here, we would never reach the objects whose removal makes room.
        }
    }

    private async ValueTask ClearObjectCoreAsync(long number, long from, long to, bool isAdvice)
    {
        if (await CloneLayer.TryHideAsync(number, from, to, isAdvice).ConfigureAwait(false))
        {
            return;
        }

        long start = number << _shift;
        long end = start + Info.ObjectSize;
        if (from <= start && to >= end)
        {
            await ChangeAsync(number, new RemoveOp()).ConfigureAwait(false);
            _hold.NoteRemoved(number);
            return;
        }

        from = Math.Max(from, start);
        await ChangeAsync(number, new ZeroOp((ulong)(from - start), (ulong)(Math.Min(to, end) - from)), isAdvice).ConfigureAwait(false);
    }

    private ValueTask WritePieceAsync(long offset, ReadOnlyMemory<byte> data)
    {
        if (Parent is not null)
        {
            return CloneLayer.WriteOverParentAsync(offset, data);
        }

        long number = offset >> _shift;
        _hold.NoteWritten(number);
        return ChangeAsync(number, new WriteOp((ulong)InObject(offset), data));
    }

    internal ValueTask ChangeAsync(long number, ObjectOp step, bool isAdvice = false) => ChangeAsync(number, [step], isAdvice);

    /// <summary>Applies steps to an object, all or none, however often it has to be tried.</summary>
    /// <param name="isAdvice">Whether the change is only a hint, which is not worth waiting for if the pool is full.</param>
    /// <exception cref="NoSpaceException">The pool is full, and the change is only a hint.</exception>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    internal async ValueTask ChangeAsync(long number, IReadOnlyList<ObjectOp> steps, bool isAdvice = false)
    {
        while (true)
        {
            try
            {
                await _data.ApplyAsync(VolumeNames.ObjectName(number), steps, _hold.Since, _hold.UntilLost).ConfigureAwait(false);
                return;
            }
            catch (ObjectNotFoundException)
            {
                return; // There was nothing to remove or to zero.
            }
            catch (Exception refusal) when (refusal is FencedException || (refusal is OperationCanceledException && _hold.Lost.IsCompleted))
            {
                _hold.Lose();
                throw new VolumeTakenException("another process has taken the volume over", refusal);
            }
            catch (CairnException refusal) when (Writing.Patience.IsWorthWhile(refusal) && !(isAdvice && refusal is NoSpaceException))
            {
                await _patience.WaitAsync(refusal).ConfigureAwait(false);
            }
        }
    }
}
