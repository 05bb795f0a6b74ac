using System.Net;
using Cairn.Configuration;
using Cairn.Hosting.Listening;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Client.Tests.Fakes;

/// <summary>What a <see cref="FakeOsd"/> does with a request.</summary>
internal enum FakeOsdAction
{
    Reply,

    /// <summary>Applies the request, then closes the connection before replying.</summary>
    ApplyAndDisconnect,

    /// <summary>Closes the connection without applying the request.</summary>
    Disconnect,

    /// <summary>Accepts the request and never replies.</summary>
    Ignore,

    /// <summary>Applies the request and never replies.</summary>
    ApplyWithoutReply,

    /// <summary>Reports success without applying the request.</summary>
    AckWithoutApplying,

    /// <summary>
    /// Applies the request, and replies as if it had been resent after dropping out of the PG's duplicate detection
    /// window.
    /// </summary>
    ApplyWithUnknownOutcome,

    /// <summary>
    /// Does not apply the request yet, but fails it with an unknown outcome, as the client does when it cannot
    /// reconnect to an OSD that has received a write.
    /// </summary>
    FailWithUnknownOutcome,

    /// <summary>Refuses the request as too old for duplicate detection.</summary>
    Expire,

    /// <summary>Applies the request, and replies that one of its comparisons failed.</summary>
    ApplyAndReject,

    /// <summary>Rejects the request as too large.</summary>
    RejectAsTooLarge,

    /// <summary>
    /// Rejects the request, and all requests for its PG that the client sent before it learned of the backoff.
    /// </summary>
    BackOff,

    /// <summary>
    /// Rejects the request, and all requests for its object that the client sent before it learned of the backoff.
    /// </summary>
    BackOffFromObject,
}

/// <summary>
/// An OSD as seen by a client: it serves the PGs for which it is the primary according to its own map, and rejects
/// requests for the others.
/// </summary>
internal sealed class FakeOsd : IFrameHandler, IAsyncDisposable
{
    private readonly InMemoryPrimary _objects;
    private readonly DataListener _listener;
    private readonly OsdId _id;
    private readonly SemaphoreSlim _arrivals = new(0);

    /// <summary>The ID of the latest backoff for each object, and for each PG under a null object.</summary>
    private readonly Dictionary<(PgId, ObjectId?), uint> _backoffs = [];

    public FakeOsd(int id, InMemoryPrimary objects, DataPlaneOptions options)
    {
        _id = new OsdId(id);
        _objects = objects;
        _listener = new DataListener(
            options,
            new IPEndPoint(IPAddress.Loopback, 0),
            _ => this,
            _ => null,
            NullLogger.Instance
        );
    }

    public HostPort Address => _listener.Address;

    public OsdMap? Map { get; set; }

    /// <summary>Decides how a request is handled. Called in order of arrival.</summary>
    public Func<OsdOp, FakeOsdAction> ChooseAction { get; set; } = static _ => FakeOsdAction.Reply;

    /// <summary>
    /// Whether to reply from another thread. The event loop defers its sends, so a blocked request would hold them up.
    /// </summary>
    public bool RepliesImmediately { get; set; }

    /// <summary>The key generation of the client that sent the latest request.</summary>
    public uint ClientGeneration { get; private set; }

    public int Received => Volatile.Read(ref _received);

    private int _received;
    private uint _latestBackoffId = OsdOp.NoBackoff;

    /// <summary>
    /// Completes when the total number of requests received reaches the count. Supports only one waiter at a time.
    /// </summary>
    public async Task WaitForRequestsAsync(int count)
    {
        while (Received < count)
        {
            await _arrivals.WaitAsync();
        }
    }

    public void OnFrame(DataConnection connection, Frame frame, PooledBuffer payload)
    {
        if (RepliesImmediately)
        {
            Task.Run(() => Handle(connection, frame, payload)).Wait();
        }
        else
        {
            Handle(connection, frame, payload);
        }
    }

    private void Handle(DataConnection connection, Frame frame, PooledBuffer payload)
    {
        OsdOp op = ((OsdOpFrame)frame).Op;
        OsdMap map = Map!;
        ClientGeneration = connection.Credential.Generation;
        bool isOurs = map.MapPg(op.Pg).ActingPrimary == _id;
        FakeOsdAction action = Decide(op, isOurs);

        // Signal only after deciding, because a waiting test may then change the decision function.
        Interlocked.Increment(ref _received);
        _arrivals.Release();
        if (!isOurs)
        {
            connection.Send(new OpRejectedFrame(op.Id, op.MapEpoch, map.Epoch));
            payload.Dispose();
            return;
        }

        Perform(action, connection, op, map);
        payload.Dispose();
        if (action is FakeOsdAction.Disconnect or FakeOsdAction.ApplyAndDisconnect)
        {
            connection.Close();
        }
    }

    private FakeOsdAction Decide(OsdOp op, bool isOurs)
    {
        if (op.Backoff < _backoffs.GetValueOrDefault((op.Pg, null)))
        {
            return FakeOsdAction.BackOff;
        }

        if (op.Backoff < _backoffs.GetValueOrDefault((op.Pg, op.Object)))
        {
            return FakeOsdAction.BackOffFromObject;
        }

        return isOurs ? ChooseAction(op) : FakeOsdAction.Ignore;
    }

    /// <summary>Applies the request and replies to it, as far as the action calls for either.</summary>
    private void Perform(FakeOsdAction action, DataConnection connection, OsdOp op, OsdMap map)
    {
        switch (action)
        {
            case FakeOsdAction.BackOff or FakeOsdAction.BackOffFromObject:
                SendBackoff(connection, op, map, isOfObject: action == FakeOsdAction.BackOffFromObject);
                break;
            case FakeOsdAction.Reply:
                OsdOpReply reply = _objects.Apply(op, map);
                connection.Send(new OsdOpReplyFrame(reply));
                break;
            case FakeOsdAction.ApplyAndDisconnect or FakeOsdAction.ApplyWithoutReply:
                _objects.Apply(op, map);
                break;
            case FakeOsdAction.ApplyWithUnknownOutcome:
                _objects.Apply(op, map);
                SendFailure(connection, op, OpStatus.OutcomeUnknown);
                break;
            case FakeOsdAction.FailWithUnknownOutcome:
                SendFailure(connection, op, OpStatus.OutcomeUnknown);
                break;
            case FakeOsdAction.Expire:
                OsdOpReply refusal = new(op.Id, OpStatus.Expired, default, [])
                {
                    Position = new Eversion(map.Epoch, 1),
                };
                connection.Send(new OsdOpReplyFrame(refusal));
                break;
            case FakeOsdAction.ApplyAndReject:
                _objects.Apply(op, map);
                SendFailure(connection, op, OpStatus.CompareFailed);
                break;
            case FakeOsdAction.RejectAsTooLarge:
                SendFailure(connection, op, OpStatus.TooLarge);
                break;
            case FakeOsdAction.AckWithoutApplying:
                OsdOpReply ack = new(
                    op.Id,
                    OpStatus.Ok,
                    new Eversion(map.Epoch, 1),
                    [.. op.Steps.Select(static _ => StepResult.Done)]
                );
                connection.Send(new OsdOpReplyFrame(ack));
                break;
        }
    }

    private void SendBackoff(DataConnection connection, OsdOp op, OsdMap map, bool isOfObject)
    {
        var refused = (op.Pg, isOfObject ? op.Object : null);
        if (op.Backoff >= _backoffs.GetValueOrDefault(refused))
        {
            _backoffs[refused] = ++_latestBackoffId;
        }

        connection.Send(new OpRejectedFrame(op.Id, op.MapEpoch, map.Epoch, _backoffs[refused], isOfObject));
    }

    private static void SendFailure(DataConnection connection, OsdOp op, OpStatus status) =>
        connection.Send(new OsdOpReplyFrame(new OsdOpReply(op.Id, status, default, [])));

    public void OnClosed(DataConnection connection, Exception? reason) { }

    public ValueTask DisposeAsync() => _listener.DisposeAsync();
}
