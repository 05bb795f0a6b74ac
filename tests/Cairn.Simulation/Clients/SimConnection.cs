using Cairn.Client.Objecter;
using Cairn.Maps.Auth;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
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
    private const long LateCopyMaxUs = 4_000_000;

    private readonly SimCluster _simCluster;
    private readonly OsdSession _session;
    private readonly SeededRandom _random;
    private readonly SimOsd _osd;
    private readonly int _osdProcess;
    private readonly TaskCompletionSource<IDataConnection> _established = new();
    private readonly TaskCompletionSource _closed = new();
    private bool _losesRequests;
    private bool _losesReplies;
    private int _unanswered;

    internal SimConnection(SimCluster simCluster, ClientProcess client, OsdSession session, SeededRandom random)
    {
        (_simCluster, Client, _session, _random) = (simCluster, client, session, random);
        _osd = simCluster.Osds[session.Osd.Value];
        _osdProcess = _osd.ProcessNumber;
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
        long sentUs = _simCluster.Events.NowUs;
        void Arrive() => _osd.Process!.OnClientOp(op.WithDelay((_simCluster.Events.NowUs - sentUs) / 1000), this);
        _unanswered++;
        SendToOsd(() =>
        {
            Arrive();
            if (_random.NextBool(_simCluster.Options.LateCopyShare))
            {
                _simCluster.Events.Schedule(_random.NextInRange(20_000, LateCopyMaxUs), () => _osd.Run(Arrive));
            }
        });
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
        Client.Run(() =>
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
        });
    }

    /// <summary>Sends a frame from the OSD to the client.</summary>
    internal void Reply(Frame frame)
    {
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

    /// <summary>Passes a frame to the client in a pooled buffer, which the client must release.</summary>
    private void Receive(EncodedFrame encoded)
    {
        _unanswered = Math.Max(0, _unanswered - 1);
        PooledBuffer payload = PooledBuffer.Rent(encoded.Payload.Length, out Memory<byte> memory);
        encoded.Payload.CopyTo(memory);
        Frame frame = encoded.Decode(payload.Memory);
        if (Client.InterceptReply is { } intercept && frame is OsdOpReplyFrame sent)
        {
            frame = new OsdOpReplyFrame(intercept(sent.Reply));
        }

        _session.OnFrame(frame, payload);
    }

    private void SendToOsd(Action arrive) =>
        _simCluster.Network.Send(
            Client.Address,
            Remote,
            () =>
            {
                if (_osd.ProcessNumber != _osdProcess)
                {
                    Lose(ref _losesRequests);
                }
                else if (!_losesRequests)
                {
                    _osd.Run(arrive);
                }
            },
            () => Lose(ref _losesRequests)
        );

    private void SendToClient(Action arrive) =>
        _simCluster.Network.Send(
            Remote,
            Client.Address,
            () =>
            {
                if (!_losesReplies)
                {
                    Client.Run(() =>
                    {
                        if (!IsClosed)
                        {
                            arrive();
                        }
                    });
                }
            },
            () => Lose(ref _losesReplies)
        );

    private void Lose(ref bool direction)
    {
        if (!direction)
        {
            direction = true;
            _simCluster.Events.Schedule(_random.NextInRange(1_000, 1_000_000), () => Client.Run(Reset));
        }
    }
}
