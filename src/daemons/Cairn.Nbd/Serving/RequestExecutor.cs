using Cairn.Client;
using Cairn.Nbd.Protocol;
using Cairn.Objects.Operations;
using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>Executes a connection's requests on the volume and sends the replies.</summary>
internal sealed class RequestExecutor(
    ReplySender sender,
    Export export,
    NegotiatedOptions negotiatedOptions,
    Func<Task>? admit,
    Func<string, Task>? onLockLost,
    Action<string>? onFirstIoError
)
{
    /// <summary>A client that needs more extents sends another query.</summary>
    public const int MaxExtents = 1024;

    private readonly TaskCompletionSource _done = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int _inFlight = 1; // The connection itself counts as one.
    private volatile bool _isAdmitted = admit is null;
    private Action<string>? _onFirstIoError = onFirstIoError;

    /// <summary>Starts executing a request. Returns as soon as it has to wait.</summary>
    /// <param name="reserved">The request's share of the budget.</param>
    /// <param name="writePayload">The request's data. This method takes ownership of it.</param>
    public void Start(NbdRequest request, long reserved, WritePayload writePayload)
    {
        Interlocked.Increment(ref _inFlight);
        _ = RunAsync(request, reserved, writePayload);
    }

    /// <summary>Sends a reply without data.</summary>
    public void SendStatusReply(NbdRequest request, long reserved, NbdError error, string reason)
    {
        // Only reads and block status queries get structured replies.
        bool isStructured =
            negotiatedOptions.Structured && request.Command is CommandCode.Read or CommandCode.BlockStatus;
        sender.Send((request.Cookie, reserved, error, reason, isStructured), static (batch, a) =>
        {
            if (a.isStructured)
            {
                batch.Add(
                    a.error == NbdError.None
                        ? ReplyEncoder.BuildNoneChunk(a.Cookie)
                        : ReplyEncoder.BuildErrorChunk(a.Cookie, a.error, a.reason)
                );
            }
            else
            {
                AddSimpleReply(batch, a.Cookie, a.error);
            }

            batch.RecordCompletedRequest(a.reserved);
        });
    }

    /// <summary>
    /// Completes when all requests have been answered. Call it once, after the last request has started.
    /// </summary>
    public Task DrainAsync()
    {
        DecrementInFlight();
        return _done.Task;
    }

    private void DecrementInFlight()
    {
        if (Interlocked.Decrement(ref _inFlight) == 0)
        {
            _done.SetResult();
        }
    }

    private async Task RunAsync(NbdRequest request, long reserved, WritePayload writePayload)
    {
        try
        {
            switch (request.Command)
            {
                case CommandCode.Read when request.Length > 0:
                    await ReadAsync(request, reserved).ConfigureAwait(false);
                    return;
                case CommandCode.BlockStatus:
                    await SendBlockStatusAsync(request, reserved).ConfigureAwait(false);
                    return;
                case CommandCode.WriteZeroes when request.Flags.HasFlag(CommandFlags.NoHole | CommandFlags.FastZero):
                    SendStatusReply(request, reserved, NbdError.NotSupported, "");
                    return;
                default:
                    if (request.Command is CommandCode.Write or CommandCode.Trim or CommandCode.WriteZeroes)
                    {
                        await PrepareWriteAsync().ConfigureAwait(false);
                    }

                    await ExecuteWriteAsync(request, writePayload).ConfigureAwait(false);
                    writePayload.Return();
                    writePayload = default;
                    SendStatusReply(request, reserved, NbdError.None, "");
                    return;
            }
        }
        catch (Exception e) when (e is ObjectDisposedException or OperationCanceledException)
        {
            // This process is shutting down while the cluster cannot complete the request, as in an outage, or the
            // client has disconnected. An error would reach the device's user, so disconnect as in a crash, and the
            // client will resend the request to the next process.
            sender.Abort();
            SendStatusReply(request, reserved, NbdError.ShuttingDown, "");
        }
        catch (Exception e)
        {
            (NbdError error, string reason) = MapError(e);
            if (error == NbdError.Io)
            {
                Interlocked.Exchange(ref _onFirstIoError, null)?.Invoke(reason);
            }

            SendStatusReply(request, reserved, error, reason);
            if (e is VolumeLockException && onLockLost is not null)
            {
                await onLockLost(reason).ConfigureAwait(false);
            }
        }
        finally
        {
            writePayload.Abandon(); // The payload of a failed write may still be in use.
            DecrementInFlight();
        }
    }

    /// <exception cref="OperationCanceledException">
    /// The client has disconnected. It may have resent this write over another connection, followed by newer writes
    /// that this one would undo.
    /// </exception>
    private async ValueTask PrepareWriteAsync()
    {
        if (!_isAdmitted)
        {
            await admit!().ConfigureAwait(false);
            _isAdmitted = true;
        }

        if (sender.HasClientDisconnected)
        {
            throw new OperationCanceledException("the client has disconnected");
        }
    }

    private ValueTask ExecuteWriteAsync(NbdRequest request, WritePayload writePayload) =>
        request.Command switch
        {
            CommandCode.Write => export.Volume.WriteAsync((long)request.Offset, writePayload.Memory),
            CommandCode.Trim => export.Volume.DiscardAsync((long)request.Offset, request.Length),
            CommandCode.WriteZeroes => export.Volume.WriteZeroesAsync(
                (long)request.Offset,
                request.Length,
                request.Flags.HasFlag(CommandFlags.NoHole)
            ),
            // A flush has nothing to do, because acknowledged writes are durable. A cache request is ignored, because
            // OSDs have their own caches.
            _ => ValueTask.CompletedTask,
        };

    private async ValueTask ReadAsync(NbdRequest request, long reserved)
    {
        (long offset, int length) = ((long)request.Offset, (int)request.Length);
        Volume volume = export.Volume;
        long started = volume.GetTimestamp();
        await volume.ThrottleAsync(length).ConfigureAwait(false);
        if (volume.GetLengthInObject(offset, length) == length)
        {
            SendReadReply(request, reserved, [await volume.ReadChunkAsync(offset, length).ConfigureAwait(false)]);
            volume.RecordLoad(isWrite: false, length, started);
            return;
        }

        List<Task<ObjectChunk>> chunks = [];
        for (long end = offset + length; offset < end; )
        {
            int chunk = volume.GetLengthInObject(offset, end - offset);
            chunks.Add(volume.ReadChunkAsync(offset, chunk).AsTask());
            offset += chunk;
        }

        SendReadReply(request, reserved, await Task.WhenAll(chunks).ConfigureAwait(false));
        volume.RecordLoad(isWrite: false, length, started);
    }

    /// <param name="chunks">The chunks that were read. This method takes ownership of them.</param>
    private void SendReadReply(NbdRequest request, long reserved, ObjectChunk[] chunks) =>
        sender.Send((request, reserved, chunks, negotiatedOptions.Structured), static (batch, a) =>
        {
            Span<byte> header = stackalloc byte[ReplyEncoder.MaxHeaderBytes];
            bool isUnfragmented = !a.Structured || a.request.Flags.HasFlag(CommandFlags.DontFragment);
            if (isUnfragmented)
            {
                batch.Add(
                    header[
                        ..(
                            a.Structured
                                ? ReplyEncoder.WriteDataHeader(
                                    header,
                                    a.request.Cookie,
                                    a.request.Offset,
                                    (int)a.request.Length,
                                    isLast: true
                                )
                                : ReplyEncoder.WriteSimpleHeader(header, a.request.Cookie, NbdError.None)
                        )
                    ]
                );
            }

            ulong offset = a.request.Offset;
            for (int i = 0; i < a.chunks.Length; i++)
            {
                ObjectChunk chunk = a.chunks[i];
                bool isHole = !isUnfragmented && chunk.Data.IsEmpty && chunk.Length > 0;
                if (!isUnfragmented)
                {
                    bool isLast = i == a.chunks.Length - 1;
                    batch.Add(
                        header[
                            ..(
                                isHole
                                    ? ReplyEncoder.WriteHoleChunk(
                                        header,
                                        a.request.Cookie,
                                        offset,
                                        chunk.Length,
                                        isLast
                                    )
                                    : ReplyEncoder.WriteDataHeader(
                                        header,
                                        a.request.Cookie,
                                        offset,
                                        chunk.Length,
                                        isLast
                                    )
                            )
                        ]
                    );
                }

                int stored = chunk.Data.Length;
                if (chunk.Stored is { } owner)
                {
                    batch.Add(chunk.Data, owner);
                }

                batch.AddZeroes(isHole ? 0 : chunk.Length - stored);
                offset += (ulong)chunk.Length;
            }

            batch.RecordCompletedRequest(a.reserved);
        });

    private async ValueTask SendBlockStatusAsync(NbdRequest request, long reserved)
    {
        int max = request.Flags.HasFlag(CommandFlags.RequestOne) ? 1 : MaxExtents;
        List<(uint Context, IReadOnlyList<(uint Length, uint Status)> Extents)> results = [];
        if (negotiatedOptions.HasAllocation)
        {
            results.Add(
                (
                    ReplyEncoder.AllocationId,
                    await BlockStatusQuery
                        .GetAllocationExtentsAsync(export.Volume, (long)request.Offset, request.Length, max)
                        .ConfigureAwait(false)
                )
            );
        }

        foreach (
            DirtyBitmapContext changes in negotiatedOptions.DirtyBitmaps.IsDefault ? [] : negotiatedOptions.DirtyBitmaps
        )
        {
            results.Add(
                (
                    changes.Id,
                    await BlockStatusQuery
                        .GetDirtyExtentsAsync(export.Volume, changes.Since, (long)request.Offset, request.Length, max)
                        .ConfigureAwait(false)
                )
            );
        }

        sender.Send((request.Cookie, reserved, results), static (batch, a) =>
        {
            for (int i = 0; i < a.results.Count; i++)
            {
                (uint context, IReadOnlyList<(uint, uint)> extents) = a.results[i];
                batch.Add(
                    ReplyEncoder.BuildBlockStatusChunk(a.Cookie, context, extents, isLast: i == a.results.Count - 1)
                );
            }

            batch.RecordCompletedRequest(a.reserved);
        });
    }

    private static void AddSimpleReply(ReplyBatch batch, ulong cookie, NbdError error)
    {
        Span<byte> header = stackalloc byte[ReplyEncoder.MaxHeaderBytes];
        batch.Add(header[..ReplyEncoder.WriteSimpleHeader(header, cookie, error)]);
    }

    private static (NbdError Error, string Reason) MapError(Exception e) =>
        e switch
        {
            VolumeLockException => (NbdError.ShuttingDown, e.Message),
            CairnException { Status: CairnStatus.PermissionDenied or CairnStatus.Blocklisted } => (
                NbdError.NotPermitted,
                e.Message
            ),
            ArgumentOutOfRangeException => (NbdError.Invalid, e.Message), // The volume was shrunk concurrently.
            _ => (NbdError.Io, e.Message),
        };
}
