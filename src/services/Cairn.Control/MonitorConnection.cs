using Cairn.Client;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Maps.Wire;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Grpc.Core;

namespace Cairn.Control;

/// <summary>
/// The connection to the cluster that services and the administration library use. Each part is set up on first use,
/// because some workflows run without a certificate. All errors from the monitors are converted to
/// <see cref="AdminException"/>.
/// </summary>
/// <param name="identity">
/// The identity, which this object disposes. If null, it is loaded as the options specify.
/// </param>
internal sealed class MonitorConnection(
    CairnClientOptions options,
    Action<string>? notify = null,
    EntityIdentity? identity = null
) : IAsyncDisposable
{
    private static readonly TimeSpan ConfirmTimeout = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan MonStatTimeout = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();
    private readonly SemaphoreSlim _clientGate = new(1, 1);
    private CairnConfig? _config;
    private EntityIdentity? _identity = identity;
    private MonitorSession? _session;
    private QuorumWaitReporter? _waitReporter;
    private CairnClient? _client;

    /// <summary>The client on whose behalf all calls are made, or null.</summary>
    public GatewayUser? User { get; private init; }

    /// <summary>
    /// Receives each change of capabilities that a command makes. If it is null, they become notices.
    /// </summary>
    public Action<CapabilityChange>? OnCapabilityChange { get; init; }

    public CairnConfig Config => Gateway?.Config ?? GetOrCreate(ref _config, LoadConfig);

    public EntityIdentity Identity =>
        Gateway?.Identity ?? GetOrCreate(ref _identity, () => options.LoadIdentity(Config));

    public TimeProvider Time => options.Time;

    /// <inheritdoc cref="MonitorSession.Clients"/>
    public IEnumerable<MonitorService.MonitorServiceClient> Clients => Session.GetClients(User);

    public QuorumWaitReporter Quorum => GetOrCreate(ref _waitReporter, () => new QuorumWaitReporter(this));

    /// <summary>
    /// The connection that owns the identity and the session, or null if there is no <see cref="User"/>.
    /// </summary>
    private MonitorConnection? Gateway { get; init; }

    private MonitorSession Session => Gateway?.Session ?? GetOrCreate(ref _session, CreateSession);

    /// <summary>Passes a warning or a progress message to the user.</summary>
    public void Notify(string message) => notify?.Invoke(message);

    /// <summary>Creates a connection to the same cluster with another identity, which it disposes.</summary>
    public MonitorConnection WithIdentity(EntityIdentity other) =>
        new(options with { Config = Config }, notify, other) { OnCapabilityChange = OnCapabilityChange };

    /// <summary>Creates a view of this connection that makes all calls on behalf of a user.</summary>
    public MonitorConnection ActAs(GatewayUser user)
    {
        ThrowIfActingForUser("act for another client");
        return new(options, notify)
        {
            User = user,
            Gateway = this,
            OnCapabilityChange = OnCapabilityChange,
        };
    }

    /// <summary>Refuses an action for which the user's capabilities would not be checked.</summary>
    public void ThrowIfActingForUser(string action)
    {
        if (User is not null)
        {
            throw new AdminException(
                ErrorCode.PermissionDenied,
                $"cannot {action} on behalf of {User.Name}; use its own certificate"
            );
        }
    }

    /// <summary>Connects a new client for the data path, which the caller disposes.</summary>
    public Task<CairnClient> ConnectClientAsync(CancellationToken cancellationToken)
    {
        CairnClientOptions clientOptions = options with { Config = Config, User = User };
        return AwaitAsync(CairnClient.ConnectAsync(clientOptions, cancellationToken));
    }

    /// <summary>
    /// Subscribes to the maps, which also makes this connection follow changes of the monitors, the CA and its key.
    /// </summary>
    public void Subscribe(IMapSink sink) => Session.Subscribe(null, sink);

    /// <summary>Returns the shared client for the data path.</summary>
    public async Task<CairnClient> GetClientAsync(CancellationToken cancellationToken)
    {
        await _clientGate.WaitAsync(cancellationToken);
        try
        {
            _client ??= await ConnectClientAsync(cancellationToken);
            return _client;
        }
        finally
        {
            _clientGate.Release();
        }
    }

    /// <summary>Returns the present name of a pool, according to the map of the shared client.</summary>
    /// <exception cref="PoolNotFoundException">The pool does not exist.</exception>
    public async Task<string> GetPoolNameAsync(long poolId, CancellationToken cancellationToken)
    {
        CairnClient client = await GetClientAsync(cancellationToken);
        if (!client.Map.Pools.ContainsKey(poolId))
        {
            await client.RefreshMapAsync(cancellationToken);
        }

        return client.OpenPool(poolId).PoolName;
    }

    /// <summary>Returns the value of <c>ms_mode</c> that is in effect.</summary>
    public string GetConnectionMode(OsdMap map) =>
        map.Encryption.Mode switch
        {
            ConnectionMode.Unspecified => Config.GetText("ms_mode"),
            ConnectionMode.Crc => "crc",
            _ => "secure",
        };

    /// <inheritdoc cref="MonitorSession.RenewCertificateAsync"/>
    public async Task RenewCertificateAsync(CancellationToken cancellationToken)
    {
        ThrowIfActingForUser("renew a certificate");
        try
        {
            await Session.RenewCertificateAsync(cancellationToken);
        }
        catch (MonitorException e)
        {
            throw AdminException.From(e);
        }
    }

    /// <summary>Submits a command. The caller must check the result for a rejection.</summary>
    public async Task<CommandResult> SubmitAsync(Command command, CancellationToken cancellationToken)
    {
        CommandResult result = await AwaitAsync(Session.SubmitCommandAsync(command, User, cancellationToken));
        foreach (CapabilityChange change in CapabilityChange.From(result))
        {
            Report(change);
        }

        return result;
    }

    /// <summary>Applies a change.</summary>
    /// <exception cref="AdminException">The cluster rejected the command. The message gives the reason.</exception>
    public async Task<CommandResult> ExecuteCommandAsync(Command command, CancellationToken cancellationToken)
    {
        CommandResult result = await SubmitAsync(command, cancellationToken);
        if (result.Status != CommandStatus.Ok)
        {
            throw new AdminException(result.Code, result.Message) { Remedies = result.Remedies };
        }

        return result;
    }

    /// <inheritdoc cref="ExecuteCommandAsync"/>
    public async Task<CommandOutcome> ApplyAsync(Command command, CancellationToken cancellationToken)
    {
        CommandResult result = await ExecuteCommandAsync(command, cancellationToken);
        return CommandOutcome.From(result);
    }

    /// <summary>
    /// Fetches the cluster's latest map. Without a quorum, returns the map of any monitor, with a warning.
    /// </summary>
    public async Task<OsdMap> GetMapAsync(CancellationToken cancellationToken)
    {
        using TimeoutSource limit = new(ConfirmTimeout, Time, cancellationToken);
        MapUpdate update;
        try
        {
            // A confirmed request needs a leader, and returns the cluster's latest map.
            update = await CallAsync(
                static (m, call) => m.GetMapsAsync(new GetMapsRequest { Confirm = true }, call),
                limit.Token
            );
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            // No leader has confirmed a map in time, so any monitor's own map has to do.
            update = await CallAsync(static (m, call) => m.GetMapsAsync(new GetMapsRequest(), call), cancellationToken);
            Notify($"the monitors have no quorum; using map e{update.LastEpoch}, which may be out of date");
        }

        OsdMap map = OsdMap.Decode(update.Full.Span);

        // The map can change which CAs this client trusts.
        Identity.ApplyMap(map);
        return map;
    }

    /// <summary>Computes a result from the latest map.</summary>
    public async Task<T> ReadMapAsync<T>(Func<OsdMap, T> read, CancellationToken cancellationToken)
    {
        OsdMap map = await GetMapAsync(cancellationToken);
        return read(map);
    }

    public Task<StatusReply> GetStatusAsync(CancellationToken cancellationToken) =>
        CallAsync(
            (m, call) => m.StatusAsync(new StatusRequest { CertificateExpiryUnixMs = Identity.ExpiresUnixMs }, call),
            cancellationToken
        );

    public Task<DfReply> GetDfAsync(CancellationToken cancellationToken) =>
        CallAsync(static (m, call) => m.DfAsync(new DfRequest(), call), cancellationToken);

    public Task<List<PgStat>> GetPgStatsAsync(PgDumpRequest request, CancellationToken cancellationToken) =>
        ReadStreamAsync((m, call) => m.PgDump(request, call), cancellationToken);

    /// <summary>Gets options from the central configuration.</summary>
    /// <param name="entity">
    /// The daemon whose options are returned, least specific first, or empty for all options.
    /// </param>
    public Task<GetConfigReply> GetConfigAsync(string entity, CancellationToken cancellationToken) =>
        CallAsync((m, call) => m.GetConfigAsync(new GetConfigRequest { Entity = entity }, call), cancellationToken);

    /// <summary>
    /// Gets the monitor status, preferably from a monitor that knows the leader. A monitor that is partitioned from the
    /// others would report that there is none.
    /// </summary>
    public async Task<MonStatReply> GetMonStatAsync(CancellationToken cancellationToken)
    {
        MonStatReply first = await CallAsync(
            static (m, call) => m.MonStatAsync(new MonStatRequest(), call),
            cancellationToken
        );
        if (KnowsLeader(first))
        {
            return first;
        }

        foreach (MonitorService.MonitorServiceClient monitor in Clients)
        {
            try
            {
                MonStatReply other = await monitor.MonStatAsync(
                    new MonStatRequest(),
                    deadline: Time.GetDeadline(MonStatTimeout),
                    cancellationToken: cancellationToken
                );
                if (KnowsLeader(other))
                {
                    return other;
                }
            }
            catch (RpcException)
            {
                // Unless the caller has canceled, this monitor is down, and the next one is asked.
                cancellationToken.ThrowIfCancellationRequested();
            }
        }

        return first;
    }

    /// <inheritdoc cref="MonitorSession.CallAsync"/>
    public Task<T> CallAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<T>> call,
        CancellationToken cancellationToken
    ) => AwaitAsync(Session.CallAsync((m, sent) => call(m, sent.ForUser(User)), cancellationToken));

    /// <inheritdoc cref="MonitorSession.ReadStreamAsync"/>
    public Task<List<T>> ReadStreamAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncServerStreamingCall<T>> call,
        CancellationToken cancellationToken
    ) => AwaitAsync(Session.ReadStreamAsync((m, sent) => call(m, sent.ForUser(User)), cancellationToken));

    /// <inheritdoc cref="MonitorSession.OpenServerStreamAsync"/>
    public Task<(HostPort Monitor, AsyncServerStreamingCall<T> Stream)> OpenStreamAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncServerStreamingCall<T>> call,
        CancellationToken cancellationToken
    ) => AwaitAsync(Session.OpenServerStreamAsync((m, sent) => call(m, sent.ForUser(User)), cancellationToken));

    public async ValueTask DisposeAsync()
    {
        if (_client is not null)
        {
            await _client.DisposeAsync();
        }

        if (_session is not null)
        {
            await _session.DisposeAsync();
        }

        _identity?.Dispose();
    }

    /// <summary>Returns whether the monitor that sent a status knows which monitor is the leader.</summary>
    private static bool KnowsLeader(MonStatReply status)
    {
        return status.Leader.Length > 0;
    }

    private void Report(CapabilityChange change)
    {
        if (OnCapabilityChange is not null)
        {
            OnCapabilityChange(change);
            return;
        }

        foreach (string line in change.FormatLines())
        {
            Notify(line);
        }
    }

    private CairnConfig LoadConfig() =>
        options.Config ?? KnownOptions.LoadConfig(options.ConfigFile, options.Entity, options.GetOverrides());

    private MonitorSession CreateSession() => new(Config, Identity, options.LoggerFactory.CreateLogger("Cairn.Admin"));

    /// <summary>Initializes a field on first use. If that fails, the next use tries again.</summary>
    private T GetOrCreate<T>(ref T? value, Func<T> create)
    {
        lock (_lock)
        {
            try
            {
                value ??= create();
                return value;
            }
            catch (Exception e) when (e is IHasErrorCode)
            {
                throw AdminException.From(e);
            }
        }
    }

    /// <summary>
    /// Awaits a response from the monitors, and converts their errors. If the caller receives notices, it is warned
    /// while the monitors have no quorum.
    /// </summary>
    private async Task<T> AwaitAsync<T>(Task<T> response)
    {
        try
        {
            if (notify is null)
            {
                return await response;
            }

            return await Quorum.AwaitWithQuorumWarningAsync(response);
        }
        catch (MonitorException e)
        {
            throw AdminException.From(e);
        }
    }
}
