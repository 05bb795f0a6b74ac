using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using Cairn.Messaging;
using Cairn.Objects;

namespace Cairn.Client.Striping;

/// <summary>
/// One write of a <see cref="StripedObject"/>. A plain object is written in one operation. Otherwise the pieces are written first, and then
/// the first object, which commits them.
/// </summary>
/// <param name="plainBytesMax">A file of up to this size becomes one plain object.</param>
internal sealed class StripedWriter(PoolContext pool, PoolContext pieces, string name, int plainBytesMax, IProgress<long>? progress)
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(5);

    // The size is known at the end, and no piece's name depends on it.
    private StripeLayout _layout = new(
        StripedObject.ObjectSize, StripedObject.ObjectSize, BitConverter.ToUInt64(RandomNumberGenerator.GetBytes(8)));

    // Whether the first object may point at the pieces, now or once an OSD gets to it.
    private bool _mayCount;
    private bool _hasFailed;

    /// <summary>The version that was replaced, whose pieces are of no use any more; null: it had none.</summary>
    public StripeLayout? Replaced { get; private set; }

    /// <summary>Whether to remove xattrs of an earlier version that are not given again.</summary>
    public bool ReplacesXattrs { get; init; }

    private bool IsStriped => _layout.Size > StripedObject.ObjectSize;

    /// <returns>Bytes written.</returns>
    public async Task<long> WriteAsync(Stream source, IReadOnlyDictionary<string, byte[]> xattrs, CancellationToken cancellationToken)
    {
        PieceReader reader = new(source);
        long plainMax = Math.Min(plainBytesMax, ObjectLimits.OperationBytesMax - xattrs.Sum(static x => (long)x.Value.Length));
        List<Piece> start = await ReadStartAsync(reader, plainMax, cancellationToken).ConfigureAwait(false);
        long length = start.Sum(static p => (long)p.Length);
        if (!reader.HasEnded || length > plainMax || !await TryWritePlainAsync(start, xattrs, cancellationToken).ConfigureAwait(false))
        {
            // If the file can't be replaced, fail before much data is sent.
            _ = await StripeLayout.FindAsync(pool, name, cancellationToken).ConfigureAwait(false);
            await WritePiecesAsync(start.Skip(1), reader, cancellationToken).ConfigureAwait(false);
            length = _layout.Size;
            start.RemoveRange(1, start.Count - 1);
            await ReplaceAsync(start, xattrs, cancellationToken).ConfigureAwait(false);
        }

        // Buffers are returned only after success, because an abandoned operation may still be sent from them.
        start.ForEach(static p => p.Return());
        progress?.Report(start.Sum(static p => (long)p.Length));
        return length;
    }

    /// <summary>Buffers the file until it ends or is too large for one object. The rest of a large file is sent piece by piece.</summary>
    private static async Task<List<Piece>> ReadStartAsync(PieceReader reader, long plainMax, CancellationToken cancellationToken)
    {
        bool mayBePlain = reader.Expected <= plainMax;
        List<Piece> start = [await reader.NextAsync(cancellationToken).ConfigureAwait(false)];
        for (long length = start[0].Length; mayBePlain && !reader.HasEnded && length <= plainMax; length += start[^1].Length)
        {
            start.Add(await reader.NextAsync(cancellationToken).ConfigureAwait(false));
        }

        if (start.Count > 1 && start[^1].Length == 0)
        {
            start[^1].Return();
            start.RemoveAt(start.Count - 1);
        }

        return start;
    }

    /// <returns>False if this cluster has lower limits than usual (<c>osd_max_write_size</c>, <c>osd_max_object_size</c>).</returns>
    private async Task<bool> TryWritePlainAsync(
        List<Piece> file, IReadOnlyDictionary<string, byte[]> xattrs, CancellationToken cancellationToken)
    {
        try
        {
            await ReplaceAsync(file, xattrs, cancellationToken).ConfigureAwait(false);
            return true;
        }
        catch (CairnException e) when (e.Status == CairnStatus.TooLarge && file.Count > 1)
        {
            return false;
        }
    }

    /// <summary>Replaces the first object, or all of a plain one.</summary>
    private async Task ReplaceAsync(List<Piece> content, IReadOnlyDictionary<string, byte[]> xattrs, CancellationToken cancellationToken)
    {
        while (!await TryReplaceAsync(content, xattrs, cancellationToken).ConfigureAwait(false))
        {
            // Another writer was faster: its pieces are what this one replaces now.
        }
    }

    /// <summary>Changes the first object, if its layout is still the one that it had a moment ago.</summary>
    private async Task<bool> TryReplaceAsync(
        List<Piece> content, IReadOnlyDictionary<string, byte[]> xattrs, CancellationToken cancellationToken)
    {
        StripeLayout? found = await StripeLayout.FindAsync(pool, name, cancellationToken).ConfigureAwait(false);
        if (found?.Generation == _layout.Generation)
        {
            return true; // An earlier attempt was applied, but its answer was lost. The retry was then refused because of our own layout.
        }

        _mayCount = false;
        Replaced = found ?? Replaced; // If there is no layout, our own earlier attempt may have removed it, by writing a small file.
        ObjectOperation operation = StripeLayout.AddCheck(new ObjectOperation().WriteFull(content[0].Data), found);
        for (int i = 1; i < content.Count; i++)
        {
            operation.Write((long)i * StripedObject.ObjectSize, content[i].Data);
        }

        if (IsStriped)
        {
            operation.SetXattr(StripeLayout.Xattr, _layout.Encode());
        }
        else
        {
            operation.RemoveXattr(StripeLayout.Xattr);
        }

        foreach ((string key, byte[] value) in xattrs)
        {
            operation.SetXattr(key, value);
        }

        foreach (string key in ReplacesXattrs ? await FindXattrsAsync(cancellationToken).ConfigureAwait(false) : [])
        {
            if (key != StripeLayout.Xattr && !xattrs.ContainsKey(key))
            {
                operation.RemoveXattr(key);
            }
        }

        _mayCount = true;
        try
        {
            await pool.OperateAsync(name, operation, cancellationToken).ConfigureAwait(false);
            return true;
        }
        catch (ConditionFailedException)
        {
            return false; // The layout has changed, to another writer's or to our own.
        }
        catch (CairnException e) when (e is not OperationTimeoutException && e.Status != CairnStatus.OutcomeUnknown)
        {
            _mayCount = false; // The write was refused. After a timeout or an unknown outcome it may have been applied.
            throw;
        }
    }

    private async Task<IEnumerable<string>> FindXattrsAsync(CancellationToken cancellationToken)
    {
        try
        {
            return (await pool.GetXattrsAsync(name, cancellationToken).ConfigureAwait(false)).Keys;
        }
        catch (ObjectNotFoundException)
        {
            return [];
        }
    }

    /// <summary>
    /// Cleans up after a failure: removes the pieces written so far, unless they may be part of the file. Errors are ignored here, so that
    /// the caller sees the original failure.
    /// </summary>
    /// <param name="isCancelled">
    /// The caller has cancelled and is waiting, so pieces that can't be removed within a few seconds stay.
    /// </param>
    public async Task RemoveWrittenAsync(bool isCancelled)
    {
        if (_mayCount)
        {
            return;
        }

        using TimeoutSource limit = new(Patience, pool.Time);
        Action? onRemoved = isCancelled ? null : () => limit.Restart(Patience); // Keep going while there is progress.
        try
        {
            await RemovePiecesAsync(pieces, name, _layout, onRemoved, limit.Token).ConfigureAwait(false);
        }
        catch (Exception e) when (e is IOException or OperationCanceledException)
        {
            // What is left is not part of any file, and takes space only.
        }
    }

    public static async Task RemovePiecesAsync(
        PoolContext pieces, string name, StripeLayout layout, Action? onRemoved, CancellationToken cancellationToken)
    {
        ParallelOptions options = new() { MaxDegreeOfParallelism = StripedObject.PiecesInFlight, CancellationToken = cancellationToken };
        await Parallel.ForAsync(1, layout.PieceCount + 1, options, async (index, token) =>
        {
            try
            {
                await pieces.RemoveAsync(layout.PieceName(name, index), token).ConfigureAwait(false);
            }
            catch (ObjectNotFoundException)
            {
                // An earlier removal got this far, or the piece was never written.
            }

            onRemoved?.Invoke();
        }).ConfigureAwait(false);
    }

    /// <summary>
    /// Writes the pieces in parallel. When one fails, the others get a few seconds to finish, so that they can be removed. The wait is
    /// limited because a piece whose PG is not serving would keep the caller from hearing of the failure.
    /// </summary>
    /// <param name="held">The pieces that were read already, from the second on.</param>
    private async Task WritePiecesAsync(IEnumerable<Piece> held, PieceReader reader, CancellationToken cancellationToken)
    {
        using TimeoutSource giveUp = new(Timeout.InfiniteTimeSpan, pool.Time, cancellationToken);
        ParallelOptions options = new() { MaxDegreeOfParallelism = StripedObject.PiecesInFlight, CancellationToken = cancellationToken };
        await Parallel.ForEachAsync(NumberAsync(held, reader, giveUp, cancellationToken), options, async (numbered, _) =>
        {
            (int index, Piece piece) = numbered;
            try
            {
                await pieces.WriteFullAsync(_layout.PieceName(name, index), piece.Data, giveUp.Token).ConfigureAwait(false);
                piece.Return();
                progress?.Report(piece.Length);
            }
            catch
            {
                HaveOthersEnd(giveUp);
                throw;
            }
        }).ConfigureAwait(false);
    }

    private void HaveOthersEnd(TimeoutSource giveUp)
    {
        if (!Interlocked.Exchange(ref _hasFailed, true))
        {
            giveUp.Restart(Patience);
        }
    }

    /// <summary>Yields all pieces after the first with their numbers, and adds up the file's size.</summary>
    private async IAsyncEnumerable<(int Index, Piece Piece)> NumberAsync(
        IEnumerable<Piece> held,
        PieceReader reader,
        TimeoutSource giveUp,
        [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        Queue<Piece> ready = new(held);
        for (int index = 1; ready.Count > 0 || !reader.HasEnded; index++)
        {
            if (!ready.TryDequeue(out Piece piece))
            {
                try
                {
                    piece = await reader.NextAsync(cancellationToken).ConfigureAwait(false);
                }
                catch
                {
                    HaveOthersEnd(giveUp);
                    throw;
                }
            }

            if (piece.Length == 0)
            {
                piece.Return();
                yield break;
            }

            _layout = _layout with { Size = _layout.Size + piece.Length };
            yield return (index, piece);
        }
    }
}
