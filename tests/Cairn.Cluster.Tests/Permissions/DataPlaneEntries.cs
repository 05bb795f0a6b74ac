using System.Buffers;
using System.Collections.Concurrent;
using System.Threading.Channels;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Leases;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Messages;

namespace Cairn.Cluster.Tests.Permissions;

/// <summary>Lists the frames of the data plane and the steps of object operations, and sends them to osd.0.</summary>
/// <param name="volumeNamespace">The namespace of <see cref="TestKeys.Volume"/>.</param>
internal sealed class DataPlaneEntries(OsdMap map, string volumeNamespace) : IDisposable
{
    private static readonly byte[] Data = [1];
    private static readonly Eversion Version = new(new Epoch(1), 1);

    private readonly ConcurrentDictionary<TestKey, Link> _links = [];
    private long _lastClient;

    /// <summary>Lists each step, which is tried in the volume's namespace of every pool.</summary>
    public IEnumerable<Entry> ListSteps()
    {
        ObjectOp[] steps = CreateSteps();
        IEnumerable<Type> allTypes = typeof(ObjectOp)
            .Assembly.GetTypes()
            .Where(static t => t.IsSubclassOf(typeof(ObjectOp)));
        Assert.Empty(allTypes.Except(steps.Select(static step => step.GetType())));

        foreach (ObjectOp step in steps)
        {
            List<Func<TestKey, Task<Outcome>>> requests = [];
            foreach (Pool pool in map.Pools.Values)
            {
                requests.Add(key => TryStepAsync(key, pool, step));
            }

            yield return new Entry(step.Kind, requests);
        }
    }

    /// <summary>Lists the frames that an OSD handles, and one of those that it only sends.</summary>
    public IEnumerable<Entry> ListFrames()
    {
        Pool pool = map.FindPool(TestKeys.OtherPool)!;
        yield return CreateFrameEntry("operation", new OsdOpFrame(CreateOp(pool, new StatOp())));
        yield return CreateFrameEntry("PG message", CreatePgMessage(pool));
        yield return CreateFrameEntry("ping", CreatePing());
        yield return CreateFrameEntry("map notice", new MapNoticeFrame(map.Epoch));
        yield return CreateFrameEntry("reply", new OpRejectedFrame(new RequestId(1, 1), map.Epoch, map.Epoch));
    }

    public void Dispose()
    {
        foreach (Link link in _links.Values)
        {
            link.Dispose();
        }
    }

    private ObjectOp[] CreateSteps() =>
        [
            new StatOp(),
            new ReadOp(0, 1),
            new ChecksumOp(ChecksumKind.Crc32C, 0, 0, 0, 0),
            new ListExtentsOp(0, 1),
            new ListChangedExtentsOp(1, 0, 1),
            new CompareExtentOp(0, Data),
            new AssertExistsOp(),
            new AssertVersionOp(Version),
            new AssertBeforeOp(Version),
            new ReadClockOp(),
            new GetXattrOp("x"),
            new GetXattrsOp(),
            new CompareXattrOp("x", Comparison.Equal, Data),
            new OmapGetKeysOp(["k"]),
            new OmapGetRangeOp(null, 1),
            new OmapCompareOp("k", Comparison.Equal, Data),
            new ListLeasesOp(),
            new CreateOp(Exclusive: false),
            new RemoveOp(),
            new WriteOp(0, Data),
            new WriteFullOp(Data),
            new WriteSameOp(0, 1, Data),
            new AppendOp(Data),
            new TruncateOp(0),
            new ZeroOp(0, 1),
            new RollbackOp(1),
            new SetXattrOp("x", Data),
            new RemoveXattrOp("x"),
            new OmapSetOp([new("k", Data)]),
            new OmapAddOp("k", 1),
            new OmapRemoveKeysOp(["k"]),
            new OmapRemoveRangeOp("", null),
            new OmapClearOp(),
            new AcquireLeaseOp(new Lease { Id = 1, Kind = LeaseKind.Exclusive }),
            new ReleaseLeaseOp(1),
            new RenewLockOp(1),
            new AssertLockOp(1),
            new PollWatchOp(1, Version, 1, []),
            new NotifyOp(Data, 1000),
            new ResumeOp([volumeNamespace], Version),
            new ListObjectsOp(null, 1, volumeNamespace),
            new ListChangedObjectsOp(null, 1, volumeNamespace, 1, ObjectId.Head),
            new FindObjectsOp(volumeNamespace, ["o"]),
            new ListUsageOp(new UsageQuery(volumeNamespace, IsPrefix: false)),
            new ListIntentsOp(null),
            // This step comes last, because it delays the writes that follow it.
            new PauseOp([volumeNamespace]),
        ];

    private OsdOp CreateOp(Pool pool, ObjectOp step)
    {
        RequestId id = new((ulong)Interlocked.Increment(ref _lastClient), 1);
        ObjectId target = new(pool.Id, volumeNamespace, "o");
        bool isForPg = step.Traits.HasFlag(StepTraits.TargetsPg);
        PgId pg = map.ObjectToPg(pool.Id, target.Hash);
        return new OsdOp(id, pg, isForPg ? null : target, map.Epoch, [step]);
    }

    private async Task<Outcome> TryStepAsync(TestKey key, Pool pool, ObjectOp step)
    {
        if (!_links.TryGetValue(key, out Link? link))
        {
            link = await Link.OpenAsync(key);
            _links[key] = link;
        }

        link.Send(new OsdOpFrame(CreateOp(pool, step)));
        OsdOpReplyFrame? reply = await link.ReceiveAsync<OsdOpReplyFrame>();
        bool isDenied = reply is null || reply.Reply.Status == OpStatus.PermissionDenied;
        return isDenied ? Outcome.Denied : Outcome.Allowed;
    }

    private Entry CreateFrameEntry(string name, Frame frame) => new(name, [key => TryFrameAsync(key, frame)]);

    /// <summary>A forbidden frame closes the connection, so the OSD does not answer a later ping.</summary>
    private async Task<Outcome> TryFrameAsync(TestKey key, Frame frame)
    {
        using Link link = await Link.OpenAsync(key);
        link.Send(frame);
        link.Send(CreatePing());
        PingReplyFrame? reply = await link.ReceiveAsync<PingReplyFrame>();
        return reply is null ? Outcome.Denied : Outcome.Allowed;
    }

    private PingFrame CreatePing() => new(new OsdId(1), map.Epoch, stamp: 1);

    /// <summary>Creates a message that has no effect, and that claims to come from osd.1.</summary>
    private PgMessageFrame CreatePgMessage(Pool pool)
    {
        ArrayBufferWriter<byte> body = new();
        LeaseAck message = new(SentAtMs: 0) { Pg = new PgId(pool.Id, 0), Epoch = map.Epoch };
        PgMessageCodec.Encode(message, body, []);
        return new PgMessageFrame(message.Pg, new OsdId(1), map.Epoch, body.WrittenMemory, []);
    }

    /// <summary>A connection to the OSD, which may have been closed.</summary>
    private sealed class Link : IFrameHandler, IDisposable
    {
        private readonly Channel<Frame> _received = Channel.CreateUnbounded<Frame>();
        private DataConnection? _connection;

        public static async Task<Link> OpenAsync(TestKey key)
        {
            Link link = new();
            DataConnector connector = new(key.DataOptions);
            link._connection = await connector.ConnectAsync(key.DataAddress, EntityName.Osd(0), link, default);
            return link;
        }

        public void Send(Frame frame) => _connection?.Send(frame);

        /// <returns>The next frame of a type, or null if the connection has been closed.</returns>
        public async Task<T?> ReceiveAsync<T>()
            where T : Frame
        {
            await foreach (Frame frame in _received.Reader.ReadAllAsync())
            {
                if (frame is T wanted)
                {
                    return wanted;
                }
            }

            return null;
        }

        public void OnFrame(DataConnection connection, Frame frame, PooledBuffer payload)
        {
            payload.Dispose();
            _received.Writer.TryWrite(frame);
        }

        public void OnClosed(DataConnection connection, Exception? reason) => _received.Writer.TryComplete();

        public void Dispose() => _connection?.Close();
    }
}
