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

internal enum Fate
{
    Answer,

    /// <summary>Applies it, then breaks the connection before the answer.</summary>
    ApplyAndBreak,

    /// <summary>Breaks the connection without applying it.</summary>
    Break,

    /// <summary>Takes it and never answers.</summary>
    Swallow,

    /// <summary>Applies it and never answers.</summary>
    ApplyInSilence,

    /// <summary>Says that it was applied, which it was not.</summary>
    Lie,

    /// <summary>Applies it, and answers as if it had been sent again after more others than the PG remembers.</summary>
    ApplyAndForget,

    /// <summary>Applies it, and answers that a comparison of it failed.</summary>
    ApplyAndRefuse,

    /// <summary>Does not apply it, and answers that it is too large.</summary>
    RefuseAsTooLarge,

    /// <summary>Does not apply it, and answers that there is no space.</summary>
    RefuseAsFull,

    /// <summary>Refuses it, and all of its PG that the client sent before it knew.</summary>
    BackOff,

    /// <summary>Refuses it, and all for its object that the client sent before it knew.</summary>
    BackOffFromObject,
}

/// <summary>An OSD as far as a client can tell: it serves PGs of which it is the primary by its own map, and rejects the others.</summary>
internal sealed class FakeOsd : IFrameHandler, IAsyncDisposable
{
    private readonly FakeObjects _objects;
    private readonly DataListener _listener;
    private readonly OsdId _id;
    private readonly SemaphoreSlim _arrivals = new(0);
    private readonly Dictionary<(PgId, ObjectId?), uint> _backoffs = [];

    public FakeOsd(int id, FakeObjects objects, DataPlaneOptions options)
    {
        _id = new OsdId(id);
        _objects = objects;
        _listener = new DataListener(options, new IPEndPoint(IPAddress.Loopback, 0), _ => this, _ => null, NullLogger.Instance);
    }

    public HostPort Address => _listener.Address;

    public OsdMap? Map { get; set; }

    /// <summary>What becomes of a request; called in the order of arrival.</summary>
    public Func<OsdOp, Fate> Decide { get; set; } = static _ => Fate.Answer;

    public int Received => Volatile.Read(ref _received);

    private int _received;
    private uint _newestOrder = OsdOp.NoBackoff;

    /// <summary>Completes when so many requests have come since the beginning. For one waiter at a time.</summary>
    public async Task ReceivedAsync(int count)
    {
        while (Received < count)
        {
            await _arrivals.WaitAsync();
        }
    }

    public void OnFrame(DataConnection connection, Frame frame, PooledBuffer payload)
    {
        OsdOp op = ((OsdOpFrame)frame).Op;
        OsdMap map = Map!;
        bool isOurs = map.MapPg(op.Pg).ActingPrimary == _id;
        Fate fate = op.Backoff < _backoffs.GetValueOrDefault((op.Pg, null)) ? Fate.BackOff
            : op.Backoff < _backoffs.GetValueOrDefault((op.Pg, op.Object)) ? Fate.BackOffFromObject
            : isOurs ? Decide(op) : Fate.Swallow;

        // Only now: whoever awaits it may then change what is decided.
        Interlocked.Increment(ref _received);
        _arrivals.Release();
        if (!isOurs)
        {
            connection.Send(new OpRejectedFrame(op.Id, op.MapEpoch, map.Epoch));
            payload.Dispose();
            return;
        }

        if (fate is Fate.BackOff or Fate.BackOffFromObject)
        {
            bool isOfObject = fate == Fate.BackOffFromObject;
            var refused = (op.Pg, isOfObject ? op.Object : null);
            if (op.Backoff >= _backoffs.GetValueOrDefault(refused))
            {
                _backoffs[refused] = ++_newestOrder;
            }

            connection.Send(new OpRejectedFrame(op.Id, op.MapEpoch, map.Epoch, _backoffs[refused], isOfObject));
        }

        if (fate is Fate.Answer or Fate.ApplyAndBreak or Fate.ApplyInSilence or Fate.ApplyAndForget or Fate.ApplyAndRefuse)
        {
            OsdOpReply reply = _objects.Apply(op, map);
            if (fate is not Fate.ApplyAndBreak and not Fate.ApplyInSilence)
            {
                connection.Send(new OsdOpReplyFrame(fate switch
                {
                    Fate.ApplyAndForget => new OsdOpReply(op.Id, OpStatus.OutcomeUnknown, default, []),
                    Fate.ApplyAndRefuse => new OsdOpReply(op.Id, OpStatus.CompareFailed, default, []),
                    _ => reply,
                }));
            }
        }

        if (fate is Fate.RefuseAsTooLarge or Fate.RefuseAsFull)
        {
            OpStatus status = fate == Fate.RefuseAsFull ? OpStatus.NoSpace : OpStatus.TooLarge;
            connection.Send(new OsdOpReplyFrame(new OsdOpReply(op.Id, status, default, [])));
        }

        if (fate == Fate.Lie)
        {
            connection.Send(new OsdOpReplyFrame(
                new OsdOpReply(op.Id, OpStatus.Ok, new Eversion(map.Epoch, 1), [.. op.Steps.Select(static _ => StepResult.Done)])));
        }

        payload.Dispose();
        if (fate is Fate.Break or Fate.ApplyAndBreak)
        {
            connection.Close();
        }
    }

    public void OnClosed(DataConnection connection, Exception? reason)
    {
    }

    public ValueTask DisposeAsync() => _listener.DisposeAsync();
}
