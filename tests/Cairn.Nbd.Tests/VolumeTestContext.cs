using Cairn.Client;
using Cairn.Client.Objecter;
using Cairn.Client.Tests.Fakes;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.Wire;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Tests;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;
using Cairn.Objects.Operations;
using Cairn.Security;
using Cairn.Volumes;
using Cairn.Volumes.Catalog;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Tests;

/// <summary>
/// Real volumes on real threads, which the server needs and the simulator does not allow. The monitors' state machine
/// is real, and maps arrive at once. Objects are in memory and are not fenced, and no handle expires by itself:
/// Cairn.Volumes.Tests covers that.
/// </summary>
internal sealed class VolumeTestContext : IAsyncDisposable
{
    public const long PoolId = 1;

    public static readonly TimeSpan Limit = Hang.Limit;

    private readonly Lock _lock = new();
    private readonly World _monitors = World.WithOsds(3);
    private readonly OperationTracker _operations = new();
    private readonly VolumeService _service = new();
    private readonly List<IMapSink> _subscribers = [];
    private readonly List<CairnClient> _clients = [];
    private int _requests;
    private long _skippedTimestamps;

    public VolumeTestContext()
    {
        _monitors.CreatePool("data");
        _monitors.CreatePool("other");
        Client = AddClient();
    }

    public CairnClient Client { get; }

    /// <summary>The pool "data", once <see cref="CreateAsync"/> has been called.</summary>
    public VolumePool Pool { get; private set; } = null!;

    public InMemoryPrimary Objects { get; } = new();

    /// <summary>Selects the requests that the OSDs never answer.</summary>
    public Func<OsdOp, bool> IsIgnored { get; set; } = static _ => false;

    /// <summary>Runs before a client's command reaches the monitors, and can delay it or make it fail.</summary>
    public Func<Command, Task> BeforeCommand { get; set; } = static _ => Task.CompletedTask;

    /// <summary>The number of requests received by all OSDs.</summary>
    public int Requests => Volatile.Read(ref _requests);

    /// <summary>Creates and opens the volume "data/v".</summary>
    public async Task<Volume> CreateAsync(long size)
    {
        Pool = await VolumePool.OpenAsync(Client, "data").WaitAsync(Limit);
        await Pool.CreateAsync("v", size, objectSize: 64 << 10).WaitAsync(Limit);
        return await Pool.OpenAsync("v").WaitAsync(Limit);
    }

    /// <summary>Starts a client that stands for another process.</summary>
    public CairnClient AddClient(string host = "host")
    {
        string limit = $"{Limit.TotalSeconds}s";
        CairnConfig config = CairnConfig.Load(
            null,
            ClientCaps.Administrator,
            [new("fsid", $"{World.Fsid}"), new("mon_host", "mon:3300"), new("client_mount_timeout", limit)]
        );
        _clients.Add(new CairnClient(new CairnClientOptions(config) { Simulated = new ClientHost(this, host) }));
        return _clients[^1];
    }

    /// <summary>Makes another process acquire the lock of "data/v".</summary>
    public async Task<Volume> TakeOverAsync()
    {
        VolumePool pool = await VolumePool.OpenAsync(AddClient("rival"), "data").WaitAsync(Limit);
        Volume volume = await pool.OpenAsync("v").WaitAsync(Limit);
        await volume.AcquireLockAsync().WaitAsync(Limit);
        return volume;
    }

    /// <summary>Returns the attended attachments of "data/v".</summary>
    public async Task<IReadOnlyList<VolumeUser>> GetUsersAsync()
    {
        VolumeInfo info = await Pool.GetAsync("v").WaitAsync(Limit);
        return info.Users;
    }

    /// <summary>Returns the owners of the lock of "data/v", including unattended ones.</summary>
    public async Task<IReadOnlyList<NamespaceLockOwner>> GetLockOwnersAsync()
    {
        VolumeInfo info = await Pool.GetAsync("v").WaitAsync(Limit);
        return Pool.GetLockOwners(info);
    }

    /// <summary>Advances the clocks of all clients, but not their timers.</summary>
    public void SkipSeconds(int seconds) =>
        Interlocked.Add(ref _skippedTimestamps, seconds * TimeProvider.System.TimestampFrequency);

    /// <summary>Has the monitors notice that a process has stopped sending heartbeats.</summary>
    public void Expire(CairnClient client)
    {
        lock (_lock)
        {
            Epoch before = _monitors.Map.Epoch;
            HandlesExpired expired = new() { Entity = ClientCaps.Administrator, Client = client.Id };
            _monitors.Apply(new Change { HandlesExpired = expired });
            PublishMapIfNewer(before);
        }
    }

    public CommandResult Execute(Command command)
    {
        lock (_lock)
        {
            if (command.Volume is { } query && VolumeService.IsQuery(query))
            {
                return _service.Answer(_monitors.State, ClientCaps.Administrator, query, _monitors.NowMs);
            }

            if (command.Operation is not null && OperationTracker.IsQuery(command.Operation))
            {
                // These monitors apply all commands as the administrator, so that is the entity of every runner.
                return _operations.Answer(
                    _monitors.State,
                    ClientCaps.Administrator,
                    command.Operation,
                    _monitors.NowMs
                );
            }

            Epoch before = _monitors.Map.Epoch;
            CommandResult result = _monitors.Command(command).ToWire();
            PublishMapIfNewer(before);
            return command.Volume is null
                ? result
                : VolumeService.Complete(_monitors.State, "", command.Volume, result);
        }
    }

    public async ValueTask DisposeAsync()
    {
        foreach (CairnClient client in _clients)
        {
            await client.DisposeAsync();
        }
    }

    private void PublishMapIfNewer(Epoch before)
    {
        if (_monitors.Map.Epoch == before)
        {
            return;
        }

        foreach (IMapSink sink in _subscribers)
        {
            sink.OnMap(_monitors.Map);
        }
    }

    /// <summary>
    /// The environment of one client. It is also its clock, which skips the wait for the leases of evicted handles.
    /// </summary>
    private sealed class ClientHost(VolumeTestContext cluster, string host)
        : TimeProvider,
            IClientEnvironment,
            IMonitorSession
    {
        public TimeProvider Time => this;

        public string HostName => host;

        public Credential Credential { get; } = new(EntityName.Parse(ClientCaps.Administrator), 0);

        public MonitorException? Fault => null;

        public IEnumerable<MonitorService.MonitorServiceClient> Clients => [];

        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
            base.CreateTimer(callback, state, dueTime == OpenHandle.Lease ? TimeSpan.Zero : dueTime, period);

        public override long GetTimestamp() => base.GetTimestamp() + Interlocked.Read(ref cluster._skippedTimestamps);

        public ulong NextRandom() => (ulong)Random.Shared.NextInt64(1, long.MaxValue);

        public IMonitorSession CreateMonitorSession(CairnConfig config, ILogger logger) => this;

        public Task<IDataConnection> ConnectAsync(OsdSession session, CancellationToken cancellationToken) =>
            Task.Run<IDataConnection>(() => new Connection(cluster, session), cancellationToken);

        public bool TryDeferSends(IDeferredSender sends) => false;

        public void Subscribe(OsdMap? knownMap, IMapSink sink, bool isOsd = false)
        {
            lock (cluster._lock)
            {
                cluster._subscribers.Add(sink);
                sink.OnMap(cluster._monitors.Map);
            }
        }

        public async Task<CommandResult> SubmitCommandAsync(Command command, CancellationToken cancellationToken)
        {
            await cluster.BeforeCommand(command);
            return await Task.Run(() => cluster.Execute(command), cancellationToken);
        }

        public Task<Epoch> GetLatestEpochAsync(CancellationToken cancellationToken) =>
            Task.FromResult(cluster._monitors.Map.Epoch);

        public Task<T> CallAsync<T>(
            Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<T>> call,
            CancellationToken cancellationToken
        ) => throw new NotSupportedException("these monitors serve only commands and maps");

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;
    }

    private sealed class Connection(VolumeTestContext cluster, OsdSession session) : IDataConnection
    {
        private readonly TaskCompletionSource _closed = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public bool IsClosed => Closed.IsCompleted;

        public Task Closed => _closed.Task;

        public bool Send(Frame frame, IDisposable? release = null)
        {
            using IDisposable? borrowed = release;
            OsdOp op = ((OsdOpFrame)frame).Op;
            if (!cluster.IsIgnored(op))
            {
                OsdOpReplyFrame reply = new(cluster.Objects.Apply(op, cluster._monitors.Map));
                _ = Task.Run(() => session.OnFrame(reply, PooledBuffer.Empty));
            }

            Interlocked.Increment(ref cluster._requests);
            return true;
        }

        public bool Enqueue(Frame frame, IDisposable? release = null) => Send(frame, release);

        public void Flush()
        {
            // No frame is ever queued.
        }

        public void Close(Exception? closeReason = null) => _closed.TrySetResult();
    }
}
