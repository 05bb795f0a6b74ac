using Cairn.Common;
using Cairn.Maps;
using Cairn.Pg;
using Cairn.Pg.Effects;
using Cairn.Pg.Hosting;
using Cairn.Pg.Inputs;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Osd.Shards;

/// <summary>
/// Dispatches messages from other replicas and completed disk reads to PGs, and manages the lifetime of their buffers.
/// </summary>
/// <remarks>
/// A PG borrows such a buffer for one input. The frames and transactions that use it hold their own references.
/// </remarks>
internal sealed class MessageDispatcher(
    Shard shard,
    PgRegistry<PgHost> pgs,
    BufferRegistry buffers,
    ShardSpaceTracker space,
    DiskScheduler disk
)
{
    /// <summary>The number of the newest connection on which a message from each OSD has arrived.</summary>
    private readonly Dictionary<OsdId, long> _newestConnections = [];

    /// <summary>
    /// The number of reads for a client or another replica that failed with an I/O or checksum error.
    /// </summary>
    public long ReadErrors { get; private set; }

    public void RefreshFullness() => space.RefreshFullness();

    /// <summary>Delivers a message to its PG, leaves it queued in the registry, or drops it.</summary>
    public void Receive(PeerMessageWorkItem work)
    {
        bool isFromSupersededConnection = CloseIfSuperseded(work);
        if (isFromSupersededConnection)
        {
            work.Payload.Dispose();
            return;
        }

        RoutingResult routingResult = pgs.Route(work.From, work.Message, work, out PgHost? host);
        if (routingResult == RoutingResult.Queued)
        {
            // The registry keeps the message with its payload, and redelivers it later. That can take long, so the
            // message must not hold up others. The registry has a limit of its own.
            work.Payload.ReleaseReservation();
            return;
        }

        if (routingResult == RoutingResult.Undeliverable)
        {
            work.Payload.Dispose();
            return;
        }

        if (space.ShouldDropForLackOfSpace(work))
        {
            // The primary resends the message, because it is not acknowledged.
            work.Payload.Dispose();
            return;
        }

        Invariant.Require(host is not null, "a deliverable message has a PG");
        Dispatch(work, host);
    }

    /// <summary>
    /// Passes the data or error of a completed disk read to the PG (placement group) that requested it, if that PG is
    /// still here. Errors are counted, except those of scrubs (background checks). This method owns the read's pooled
    /// buffer, which is freed at once if the PG no longer exists, and otherwise when its last user releases it.
    /// </summary>
    public void DeliverReadResult(ReadCompletedWorkItem read)
    {
        bool isScrub = read.Read.Purpose == ReadPurpose.Scrub;
        if (read.Error is not null && !isScrub)
        {
            ReadErrors++;
        }

        PgHost? host = pgs.Find(read.Pg);
        if (host is null)
        {
            read.Buffer?.Dispose();
            return;
        }

        ReadOnlyMemory<byte>? data = null;
        RefCountedBuffer? ownReference = null;
        if (read.Buffer is not null)
        {
            data = read.Buffer.Memory;

            // Register takes over the buffer and counts references to it, starting with one for this method.
            ownReference = buffers.Register(data.Value, owner: read.Buffer);
        }

        // Any message or transaction that the PG creates from the data adds a reference of its own.
        shard.HandleInput(host, new DataRead(read.Read.Token, data, read.Error));

        // This releases this method's reference, if any, and frees the buffer unless other references remain.
        buffers.Unregister(ownReference);
    }

    /// <summary>
    /// Passes a message to its PG. Its payload is registered meanwhile, so that the frames and transactions that result
    /// from it can retain the data.
    /// </summary>
    private void Dispatch(PeerMessageWorkItem work, PgHost host)
    {
        PgMessage message = work.Message;
        RefCountedBuffer? buffer = buffers.Register(work.Data, work.Payload);
        ulong commitTokenBefore = host.LastToken;
        shard.HandleInput(host, new MessageReceived(work.From, message));
        PrioritizeIfUrgentPull(message);
        AnnounceSpaceIfRemoval(message);

        // The span of a traced write lasts until the transaction that the PG submitted for it is durable.
        bool hasSubmittedTransaction = host.LastToken != commitTokenBefore;
        if (hasSubmittedTransaction)
        {
            shard.Tracer.EndSpanOnCommit(work.Span, host.Group.Id, host.LastToken);
        }

        buffers.Unregister(buffer);
    }

    /// <summary>
    /// Moves the read of an object ahead of other recovery if a client on the primary is waiting for it.
    /// </summary>
    private void PrioritizeIfUrgentPull(PgMessage message)
    {
        if (message is Pull { IsUrgent: true } pull)
        {
            disk.PrioritizeRecovery(pull.Pg, pull.Object);
        }
    }

    /// <summary>
    /// Announces the fullness after a replicated removal, which may have freed space. The primary must know that before
    /// it acknowledges the removal, because the client may write as soon as it gets the reply.
    /// </summary>
    private void AnnounceSpaceIfRemoval(PgMessage message)
    {
        if (space.IsLowOnSpace && message is RepOp { Entry.Kind: LogEntryKind.Delete })
        {
            space.RefreshAndAnnounceFullness();
        }
    }

    /// <summary>
    /// Closes the connection of a message if its sender has since replaced that connection. The sender resends all
    /// unacknowledged messages on the new one. Old messages can still arrive after this OSD was paused, and would undo
    /// later work.
    /// </summary>
    /// <returns>True if the connection was superseded, so that the message must be dropped.</returns>
    private bool CloseIfSuperseded(PeerMessageWorkItem work)
    {
        PeerConnection? connection = work.Connection;
        if (connection is null)
        {
            return false;
        }

        // Connections are numbered in ascending order, so a lower number means an older connection.
        long newest = _newestConnections.GetValueOrDefault(work.From);
        if (connection.Number < newest)
        {
            connection.Close();
            return true;
        }

        if (connection.Number > newest)
        {
            _newestConnections[work.From] = connection.Number;
        }

        return false;
    }
}
