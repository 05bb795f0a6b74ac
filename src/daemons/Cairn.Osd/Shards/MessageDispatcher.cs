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
    ShardServices services,
    Shard shard,
    PgRegistry<PgHost> pgs,
    BufferRegistry buffers,
    ShardSpaceTracker space,
    DiskScheduler disk
)
{
    private readonly Dictionary<OsdId, long> _newestConnections = [];

    /// <summary>
    /// The number of reads for a client or another replica that failed with an I/O or checksum error.
    /// </summary>
    public long ReadErrors { get; private set; }

    public void RefreshFullness() => space.RefreshFullness();

    public void Receive(PeerMessageWorkItem work)
    {
        if (CloseIfSuperseded(work))
        {
            work.Payload.Dispose();
            return;
        }

        RoutingResult routingResult = pgs.Route(work.From, work.Message, work, out PgHost? host);
        if (routingResult == RoutingResult.Deliverable && !space.ShouldDropForLackOfSpace(work))
        {
            Dispatch(work, host!);
        }
        else if (routingResult != RoutingResult.Queued)
        {
            work.Payload.Dispose();
        }
    }

    public void DeliverReadResult(ReadCompletedWorkItem read)
    {
        ReadErrors += read.Error is null || read.Read.Purpose == ReadPurpose.Scrub ? 0 : 1;
        if (pgs.Find(read.Pg) is not { } host)
        {
            read.Buffer?.Dispose();
            return;
        }

        ReadOnlyMemory<byte>? data = read.Buffer?.Memory;
        RefCountedBuffer? buffer = read.Buffer is null ? null : buffers.Register(data!.Value, read.Buffer);
        shard.HandleInput(host, new DataRead(read.Read.Token, data, read.Error));
        buffers.Unregister(buffer);
    }

    private void Dispatch(PeerMessageWorkItem work, PgHost host)
    {
        PgMessage message = work.Message;
        RefCountedBuffer? buffer = buffers.Register(work.Data, work.Payload);
        ulong before = host.LastToken;
        shard.HandleInput(host, new MessageReceived(work.From, message));
        if (message is Pull { IsUrgent: true } pull)
        {
            disk.PrioritizeRecovery(pull.Pg, pull.Object);
        }

        // An object was removed, so space may be available again. The primary must know this before it acknowledges the
        // removal, because the client may write as soon as it gets the reply.
        if (space.IsLowOnSpace && message is RepOp { Entry.Kind: LogEntryKind.Delete } && space.RefreshFullness())
        {
            services.Shards.PostToAllShards(TickWorkItem.AllPgs);
        }

        if (host.LastToken != before)
        {
            shard.Tracer.EndSpanOnCommit(work.Span, host.Group.Id, host.LastToken);
        }

        buffers.Unregister(buffer);
    }

    /// <summary>
    /// Whether a message arrived on a connection that its sender has since replaced. The sender resends all
    /// unacknowledged messages on the new one. Old messages can still arrive after this OSD was paused, and would undo
    /// later work.
    /// </summary>
    private bool CloseIfSuperseded(PeerMessageWorkItem work)
    {
        if (work.Connection is not { } connection)
        {
            return false;
        }

        long newest = _newestConnections.GetValueOrDefault(work.From);
        if (connection.Number < newest)
        {
            connection.Close();
        }
        else if (connection.Number > newest)
        {
            _newestConnections[work.From] = connection.Number;
        }

        return connection.Number < newest;
    }
}
