using Cairn.Client;
using Cairn.Nbd.Protocol;
using Cairn.Objects.Operations;
using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>Carries out a connection's requests on the volume, and answers them.</summary>
internal sealed class RequestWork(ReplySender sender, Export export, Terms terms, Func<Task>? admit, Action<string>? onTaken)
{
    /// <summary>A client that wants to know more asks again from there on.</summary>
    private const int ExtentsMax = 1024;

    private readonly TaskCompletionSource _done = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int _underWay = 1; // The connection itself counts as one.
    private volatile bool _isAdmitted = admit is null;

    /// <summary>Carries a request out. Returns as soon as it has to wait.</summary>
    /// <param name="taken">The request's share of the budget.</param>
    /// <param name="payload">The request's data, which this method takes over.</param>
    public void Begin(Request request, long taken, Payload payload)
    {
        Interlocked.Increment(ref _underWay);
        _ = RunAsync(request, taken, payload);
    }

    /// <summary>Answers without data.</summary>
    public void AnswerOnly(Request request, long taken, NbdError error, string reason)
    {
        // Only reads and block status queries get structured replies.
        bool inPieces = terms.Structured && request.Command is CommandCode.Read or CommandCode.BlockStatus;
        sender.Send((request.Cookie, taken, error, reason, inPieces), static (batch, a) =>
        {
            if (a.inPieces)
            {
                batch.Add(a.error == NbdError.None ? ReplyHeads.Nothing(a.Cookie) : ReplyHeads.Error(a.Cookie, a.error, a.reason));
            }
            else
            {
                AddSimple(batch, a.Cookie, a.error);
            }

            batch.CountRequest(a.taken);
        });
    }

    /// <summary>Completes when all requests are answered. Call it once, when no more will begin.</summary>
    public Task WhenDoneAsync()
    {
        End();
        return _done.Task;
    }

    private void End()
    {
        if (Interlocked.Decrement(ref _underWay) == 0)
        {
            _done.SetResult();
        }
    }

    private async Task RunAsync(Request request, long taken, Payload payload)
    {
        try
        {
            switch (request.Command)
            {
                case CommandCode.Read when request.Length > 0:
                    await ReadAsync(request, taken).ConfigureAwait(false);
                    return;
                case CommandCode.BlockStatus:
                    await MapAsync(request, taken).ConfigureAwait(false);
                    return;
                case CommandCode.WriteZeroes when request.Flags.HasFlag(CommandFlags.NoHole | CommandFlags.FastZero):
                    AnswerOnly(request, taken, NbdError.NotSupported, "");
                    return;
                default:
                    if (request.Command is CommandCode.Write or CommandCode.Trim or CommandCode.WriteZeroes)
                    {
                        await PrepareChangeAsync().ConfigureAwait(false);
                    }

                    await ChangeAsync(request, payload).ConfigureAwait(false);
                    payload.Return();
                    AnswerOnly(request, taken, NbdError.None, "");
                    return;
            }
        }
        catch (Exception e) when (e is ObjectDisposedException or OperationCanceledException)
        {
            // This process is stopping while the cluster can't do the work, as in an outage, or the client has hung up. An error would
            // reach the disk's user. So hang up as in a crash, and the client will ask the next process.
            sender.HangUp();
            AnswerOnly(request, taken, NbdError.ShuttingDown, "");
        }
        catch (Exception e)
        {
            // The payload is left to the garbage collector, because it may still be in use.
            (NbdError error, string reason) = Explain(e);
            AnswerOnly(request, taken, error, reason);
            if (e is VolumeTakenException)
            {
                onTaken?.Invoke(reason);
            }
        }
        finally
        {
            End();
        }
    }

    /// <exception cref="OperationCanceledException">
    /// The client has hung up. It may have sent the same again through another connection, and newer changes after it, which this one would
    /// undo.
    /// </exception>
    private async ValueTask PrepareChangeAsync()
    {
        if (!_isAdmitted)
        {
            await admit!().ConfigureAwait(false);
            _isAdmitted = true;
        }

        if (sender.HasClientEnded)
        {
            throw new OperationCanceledException("the client has hung up");
        }
    }

    private ValueTask ChangeAsync(Request request, Payload payload) => request.Command switch
    {
        CommandCode.Write => export.Volume.WriteAsync((long)request.Offset, payload.Memory),
        CommandCode.Trim => export.Volume.DiscardAsync((long)request.Offset, request.Length),
        CommandCode.WriteZeroes => export.Volume.WriteZeroesAsync(
            (long)request.Offset, request.Length, request.Flags.HasFlag(CommandFlags.NoHole)),
        // A flush has nothing to do: answered writes are durable. Nor is anything read ahead, since OSDs have their own caches.
        _ => ValueTask.CompletedTask,
    };

    private async ValueTask ReadAsync(Request request, long taken)
    {
        (long offset, int length) = ((long)request.Offset, (int)request.Length);
        Volume volume = export.Volume;
        await volume.WaitForTurnAsync(length).ConfigureAwait(false);
        if (volume.PieceLength(offset, length) == length)
        {
            Answer(request, taken, [await volume.ReadPieceAsync(offset, length).ConfigureAwait(false)]);
            return;
        }

        List<Task<VolumePiece>> pieces = [];
        for (long end = offset + length; offset < end;)
        {
            int piece = volume.PieceLength(offset, end - offset);
            pieces.Add(volume.ReadPieceAsync(offset, piece).AsTask());
            offset += piece;
        }

        Answer(request, taken, await Task.WhenAll(pieces).ConfigureAwait(false));
    }

    /// <param name="pieces">The pieces, which this method takes over.</param>
    private void Answer(Request request, long taken, VolumePiece[] pieces) =>
        sender.Send((request, taken, pieces, terms.Structured), static (batch, a) =>
        {
            Span<byte> head = stackalloc byte[ReplyHeads.BytesMax];
            bool isOne = !a.Structured || a.request.Flags.HasFlag(CommandFlags.DontFragment);
            if (isOne)
            {
                batch.Add(head[..(a.Structured
                    ? ReplyHeads.Data(head, a.request.Cookie, a.request.Offset, (int)a.request.Length, isLast: true)
                    : ReplyHeads.Simple(head, a.request.Cookie, NbdError.None))]);
            }

            ulong offset = a.request.Offset;
            for (int i = 0; i < a.pieces.Length; i++)
            {
                VolumePiece piece = a.pieces[i];
                bool isHole = !isOne && piece.Data.IsEmpty && piece.Length > 0;
                if (!isOne)
                {
                    bool isLast = i == a.pieces.Length - 1;
                    batch.Add(head[..(isHole
                        ? ReplyHeads.Zeroes(head, a.request.Cookie, offset, piece.Length, isLast)
                        : ReplyHeads.Data(head, a.request.Cookie, offset, piece.Length, isLast))]);
                }

                int stored = piece.Data.Length;
                if (piece.Stored is { } owner)
                {
                    batch.Add(piece.Data, owner);
                }

                batch.AddZeroes(isHole ? 0 : piece.Length - stored);
                offset += (ulong)piece.Length;
            }

            batch.CountRequest(a.taken);
        });

    private async ValueTask MapAsync(Request request, long taken)
    {
        int max = request.Flags.HasFlag(CommandFlags.RequestOne) ? 1 : ExtentsMax;
        List<(uint Context, IReadOnlyList<(uint Length, uint Status)> Extents)> answers = [];
        if (terms.HasAllocation)
        {
            answers.Add((ReplyHeads.AllocationId, await BlockMap.FindDataAsync(
                export.Volume, (long)request.Offset, request.Length, max).ConfigureAwait(false)));
        }

        foreach (ChangeContext changes in terms.Changes.IsDefault ? [] : terms.Changes)
        {
            answers.Add((changes.Id, await BlockMap.FindChangesAsync(
                export.Volume, changes.Since, (long)request.Offset, request.Length, max).ConfigureAwait(false)));
        }

        sender.Send((request.Cookie, taken, answers), static (batch, a) =>
        {
            for (int i = 0; i < a.answers.Count; i++)
            {
                (uint context, IReadOnlyList<(uint, uint)> extents) = a.answers[i];
                batch.Add(ReplyHeads.BlockStatus(a.Cookie, context, extents, isLast: i == a.answers.Count - 1));
            }

            batch.CountRequest(a.taken);
        });
    }

    private static void AddSimple(ReplyBatch batch, ulong cookie, NbdError error)
    {
        Span<byte> head = stackalloc byte[ReplyHeads.BytesMax];
        batch.Add(head[..ReplyHeads.Simple(head, cookie, error)]);
    }

    private static (NbdError Error, string Reason) Explain(Exception e) => e switch
    {
        VolumeTakenException => (NbdError.ShuttingDown, e.Message),
        CairnException { Status: CairnStatus.PermissionDenied or CairnStatus.Blocklisted } => (NbdError.NotPermitted, e.Message),
        ArgumentOutOfRangeException => (NbdError.Invalid, e.Message), // The volume has shrunk meanwhile.
        _ => (NbdError.Io, e.Message),
    };
}
