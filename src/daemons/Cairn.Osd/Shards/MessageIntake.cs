using Cairn.Maps;
using Cairn.Pg;
using Cairn.Pg.Effects;
using Cairn.Pg.Hosting;
using Cairn.Pg.Inputs;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Osd.Shards;

/// <summary>
/// Brings PGs the messages of other copies and the data that the disk has read. It also knows for how long a PG needs the buffers that
/// these are in.
/// </summary>
internal sealed class MessageIntake(
    ShardServices services, Shard shard, PgRoster<PgHost> pgs, LentBuffers buffers, SpaceWatch space, DiskTurns disk)
{
    private readonly Dictionary<OsdId, long> _newestConnections = [];

    /// <summary>How often data for a client or for another copy could not be read, or did not match its checksum.</summary>
    public long ReadErrors { get; private set; }

    public void CheckSpace() => space.Check();

    public void Receive(MessageWork work)
    {
        if (IsOutdated(work))
        {
            work.Payload.Dispose();
            return;
        }

        Reception reception = pgs.Receive(work.From, work.Message, work, out PgHost? host);
        if (reception == Reception.Here && !space.IsTooMuch(work))
        {
            Take(work, host!);
        }
        else if (reception != Reception.Waits)
        {
            work.Payload.Dispose();
        }
    }

    public void Deliver(DataReadWork read)
    {
        ReadErrors += read.Error is null || read.Read.Purpose == ReadPurpose.Scrub ? 0 : 1;
        if (pgs.Find(read.Pg) is not { } host)
        {
            read.Buffer?.Dispose();
            return;
        }

        ReadOnlyMemory<byte>? data = read.Buffer?.Memory;
        LentBuffer? buffer = read.Buffer is null ? null : buffers.Register(data!.Value, read.Buffer);
        shard.Feed(host, new DataRead(read.Read.Token, data, read.Error));
        if (buffer is { IsSent: true } || read.Read.Purpose is ReadPurpose.Scrub or ReadPurpose.RecoveryParts)
        {
            // The buffer is in a frame by now, or was only needed for a checksum or a copy. (An operation that reads and writes is
            // different: its answer is sent when the write is durable.)
            buffers.Unregister(buffer);
        }
        else
        {
            buffers.Abandon(buffer);
        }
    }

    private void Take(MessageWork work, PgHost host)
    {
        PgMessage message = work.Message;
        LentBuffer? buffer = buffers.Register(work.Data, work.Payload);
        ulong before = host.LastToken;
        shard.Feed(host, new MessageReceived(work.From, message));
        if (message is Pull { IsAwaited: true } pull)
        {
            disk.Prioritize(pull.Pg, pull.Object);
        }

        // An object was removed, so there may be room again. The primary has to know that before it confirms the removal: the client that
        // made room may write as soon as it gets the answer.
        if (space.IsShort && message is RepOp { Entry.Kind: LogEntryKind.Delete } && space.Check())
        {
            services.Shards.PostAll(TickWork.Everyone);
        }

        if (host.LastToken != before)
        {
            shard.Spans.EndWhenDurable(work.Span, host.Group.Id, host.LastToken);
        }

        if (host.LastToken != before && buffer is not null)
        {
            host.KeepUntilDurable(host.LastToken, buffer);
        }
        else
        {
            // The PG did not store the message, but it may have kept it for later. That is rare.
            buffers.Abandon(buffer);
        }
    }

    /// <summary>
    /// Whether a message came over a connection that its sender has replaced since. The sender repeats everything that had no answer over
    /// the new one. Old messages still arrive when this OSD had been stopped for a while, and would undo what was done meanwhile.
    /// </summary>
    private bool IsOutdated(MessageWork work)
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
