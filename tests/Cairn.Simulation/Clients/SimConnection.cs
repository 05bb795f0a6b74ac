using Cairn.Client.Objecter;
using Cairn.Maps.Auth;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Clients;

/// <summary>
/// A connection from a client to one process of an OSD. As with TCP, nothing arrives after a lost frame in the same
/// direction, and the client learns of the loss only later, when the connection is reset.
/// </summary>
public sealed class SimConnection : IDataConnection, IClientLink
{
    private const long LateCopyMinUs = 20_000;
    private const long LateCopyMaxUs = 4_000_000;
    private const long ResetDelayMinUs = 1_000;
    private const long ResetDelayMaxUs = 1_000_000;

    private readonly SimCluster _simCluster;
    private readonly OsdSession _session;
    private readonly SeededRandom _random;
    private readonly SimOsd _osd;
    private readonly int _osdProcessNumber;
    private readonly TaskCompletionSource<IDataConnection> _established = new();
    private readonly TaskCompletionSource _closed = new();

    /// <summary>The requests that the OSD has rejected, which it thereby promises not to execute.</summary>
    private readonly HashSet<RequestId> _rejected = [];

    /// <summary>The requests that the OSD has received twice although they were sent once.</summary>
    private readonly HashSet<RequestId> _duplicated = [];

    private long _stalledUntilUs;
    private bool _losesRequests;
    private bool _losesReplies;
    private int _unanswered;

    internal SimConnection(SimCluster simCluster, ClientProcess client, OsdSession session, SeededRandom random)
    {
        _simCluster = simCluster;
        Client = client;
        _session = session;
        _random = random;
        _osd = simCluster.Osds[session.Osd.Value];
        _osdProcessNumber = _osd.ProcessNumber;
    }

    public ClientProcess Client { get; }

    public ClientPermissions Rights => Client.Rights;

    public Address Remote => _osd.Address;

    public bool IsClosed { get; private set; }

    public Task Closed => _closed.Task;

    internal bool AwaitsReplies => _unanswered > 0 && !IsClosed;

    public bool Send(Frame frame, IDisposable? release = null)
    {
        using IDisposable? borrowed = release;
        if (IsClosed)
        {
            return false;
        }

        OsdOp op = WireCopy.Create((OsdOpFrame)frame);
        _unanswered++;
        SendToOsd(() => OnRequestArrived(op));
        return true;
    }

    bool IDataConnection.Enqueue(Frame frame, IDisposable? release) => Send(frame, release);

    void IClientLink.Reply(Frame frame) => Reply(frame);

    void IDataConnection.Flush()
    {
        // No frame is ever queued.
    }

    public void Close(Exception? closeReason = null)
    {
        if (IsClosed)
        {
            return;
        }

        IsClosed = true;
        Client.Run(() => NotifyClosed(closeReason));
    }

    /// <summary>Sends a frame from the OSD to the client.</summary>
    internal void Reply(Frame frame)
    {
        if (frame is OpRejectedFrame rejection)
        {
            _rejected.Add(rejection.Id);
            if (_duplicated.Contains(rejection.Id))
            {
                LoseReplies();
            }
        }

        EncodedFrame encoded = WireCopy.Encode(frame);
        SendToClient(() => Receive(encoded));
    }

    /// <summary>Performs the handshake, which takes one round trip.</summary>
    internal Task<IDataConnection> ConnectAsync()
    {
        SendToOsd(() => SendToClient(() => _established.SetResult(this)));
        return _established.Task;
    }

    internal void Reset() => Close(new IOException("connection reset"));

    /// <summary>
    /// Holds back requests on their way to the OSD until the given time. The client gives up on the connection long
    /// before that, and resends them on another one.
    /// </summary>
    internal void StallRequests(long untilUs) => _stalledUntilUs = Math.Max(_stalledUntilUs, untilUs);

    private void NotifyClosed(Exception? closeReason)
    {
        if (_established.Task.IsCompleted)
        {
            _session.OnClosed(this, closeReason);
        }
        else
        {
            _established.SetException(new IOException($"cannot connect to {Remote}"));
        }

        _closed.SetResult();
    }

    private void OnRequestArrived(OsdOp op)
    {
        long stallUs = _stalledUntilUs - _simCluster.Events.NowUs;
        if (stallUs > 0)
        {
            _simCluster.Events.Schedule(stallUs, () => DeliverStalledRequest(op));
            ScheduleReset();
            return;
        }

        _osd.Process!.OnClientOp(op, this);
        if (_random.NextBool(_simCluster.Options.LateCopyShare))
        {
            long delayUs = _random.NextInRange(LateCopyMinUs, LateCopyMaxUs);
            _simCluster.Events.Schedule(delayUs, () => _osd.Run(() => DeliverLateCopy(op)));
        }
    }

    private void DeliverStalledRequest(OsdOp op)
    {
        if (_osd.ProcessNumber == _osdProcessNumber)
        {
            _osd.Run(() => _osd.Process!.OnClientOp(op, this));
        }
    }

    /// <summary>
    /// Delivers a request a second time. A real connection never does that, and clients rely on it in one respect: a
    /// rejection is about the only copy that was sent. A rejected request is therefore not duplicated, and the
    /// connection fails if a duplicated one is rejected.
    /// </summary>
    private void DeliverLateCopy(OsdOp op)
    {
        if (!_rejected.Contains(op.Id))
        {
            _duplicated.Add(op.Id);
            _osd.Process!.OnClientOp(op, this);
        }
    }

    /// <summary>Passes a frame to the client in a pooled buffer, which the client must release.</summary>
    private void Receive(EncodedFrame encoded)
    {
        _unanswered = Math.Max(0, _unanswered - 1);
        PooledBuffer payload = PooledBuffer.Rent(encoded.Payload.Length, out Memory<byte> memory);
        encoded.Payload.CopyTo(memory);
        Frame frame = encoded.Decode(payload.Memory);

        if (Client.InterceptReply is not null && frame is OsdOpReplyFrame sent)
        {
            OsdOpReply replacement = Client.InterceptReply(sent.Reply);
            frame = new OsdOpReplyFrame(replacement);
        }

        _session.OnFrame(frame, payload);
    }

    private void SendToOsd(Action arrive) =>
        _simCluster.Network.Send(Client.Address, Remote, () => DeliverToOsd(arrive), onLost: LoseRequests);

    private void DeliverToOsd(Action arrive)
    {
        if (_osd.ProcessNumber != _osdProcessNumber)
        {
            // The OSD process that accepted this connection has exited.
            LoseRequests();
            return;
        }

        if (!_losesRequests)
        {
            _osd.Run(arrive);
        }
    }

    private void SendToClient(Action arrive) =>
        _simCluster.Network.Send(Remote, Client.Address, () => DeliverToClient(arrive), onLost: LoseReplies);

    private void DeliverToClient(Action arrive)
    {
        if (_losesReplies)
        {
            return;
        }

        Client.Run(() =>
        {
            if (!IsClosed)
            {
                arrive();
            }
        });
    }

    /// <summary>Drops all further frames to the OSD, and resets the connection after a while.</summary>
    private void LoseRequests()
    {
        if (!_losesRequests)
        {
            _losesRequests = true;
            ScheduleReset();
        }
    }

    /// <summary>Drops all further frames to the client, and resets the connection after a while.</summary>
    private void LoseReplies()
    {
        if (!_losesReplies)
        {
            _losesReplies = true;
            ScheduleReset();
        }
    }

    private void ScheduleReset()
    {
        long delayUs = _random.NextInRange(ResetDelayMinUs, ResetDelayMaxUs);
        _simCluster.Events.Schedule(delayUs, () => Client.Run(Reset));
    }
}
