using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Messaging.Operations;
using Cairn.Volumes.Operations;
using Google.Protobuf;

namespace Cairn.Volumes.Catalog;

/// <summary>
/// A client's connection to the volume catalog. It sends commands, and one heartbeat for all volumes that the client
/// has open, which keeps their handles registered and returns what has changed.
/// </summary>
internal sealed class CatalogClient
{
    /// <summary>
    /// The maximum number of wait reasons in a heartbeat. The monitors limit the size of a request, and an outage may
    /// block all volumes at once.
    /// </summary>
    private const int MaxWaitReasons = 50;

    /// <summary>
    /// The maximum number of load reports in a heartbeat. If more volumes are busy, they take turns to report.
    /// </summary>
    private const int MaxLoads = 500;

    private static readonly TimeSpan HeartbeatInterval = TimeSpan.FromSeconds(2);

    /// <summary>
    /// How long a command waits for a busy volume. This is longer than the monitors take to drop the handle of a job
    /// whose process has died.
    /// </summary>
    private static readonly TimeSpan BusyTimeout = TimeSpan.FromSeconds(9);

    private static readonly TimeSpan LoadingTimeout = TimeSpan.FromSeconds(60);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(250);

    private static readonly ConditionalWeakTable<CairnClient, CatalogClient> Instances = [];

    private readonly Lock _lock = new();

    /// <summary>The handles by number. The value is null while the handle is being opened.</summary>
    private readonly SortedDictionary<ulong, OpenHandle?> _handles = [];

    private ulong _lastNumber;
    private bool _isSendingHeartbeats;

    private CatalogClient(CairnClient client)
    {
        Client = client;
        Operations = new ClientOperationChannel(client);
    }

    public CairnClient Client { get; }

    public OperationChannel Operations { get; }

    /// <summary>The most extents in one batch of a copy. The simulator lowers it, because its volumes are tiny.</summary>
    public int ExtentsPerBatch { get; set; } = 32;

    public TimeProvider Time => Client.Time;

    /// <summary>The handles, except those that are still being opened. The caller must hold the lock.</summary>
    private IEnumerable<OpenHandle> OpenedHandles => _handles.Values.OfType<OpenHandle>();

    public static CatalogClient For(CairnClient client) => Instances.GetValue(client, static c => new CatalogClient(c));

    /// <summary>Sends a command. It is retried for a while if it is refused for a transient reason.</summary>
    /// <exception cref="VolumeException">The monitors refused it.</exception>
    public async Task<VolumeReply> SendAsync(VolumeCommand command, CancellationToken cancellationToken)
    {
        VolumeReply reply = await SendWithRetryAsync(command, cancellationToken).NoContext();
        await WaitForLeasesAsync(reply, cancellationToken).NoContext();
        return reply;
    }

    /// <summary>Sends a command once, in this client's name.</summary>
    /// <returns>The result, which may be a refusal.</returns>
    public async Task<CommandResult> SubmitAsync(VolumeCommand command, CancellationToken cancellationToken)
    {
        command.Client = new VolumeClientInfo
        {
            Id = Client.Id,
            Host = Client.HostName,
            Process = OperationChannel.ProcessName,
        };

        Command envelope = new() { Volume = command };
        byte[] result = await Client.SendCommandAsync(envelope.ToByteArray(), cancellationToken).NoContext();
        return CommandResult.Parser.ParseFrom(result);
    }

    /// <summary>Sends a command that opens a handle, and keeps the handle registered until it is closed.</summary>
    /// <returns>The handle, which refers to the first of the command's volumes, and the reply.</returns>
    public async Task<(OpenHandle Handle, VolumeReply Reply)> OpenAsync(
        VolumeCommand command,
        CancellationToken cancellationToken
    )
    {
        command.Handle = ReserveHandleNumber();
        try
        {
            long sentAt = Time.GetTimestamp();
            VolumeReply reply = await SendWithRetryAsync(command, cancellationToken).NoContext();
            OpenHandle handle = new(this, command, reply, sentAt);

            // The command may have evicted other processes' handles, which can rely on cached data until their leases
            // expire. Heartbeats start before that wait, or a handle for a job (such as an import) would expire during
            // it.
            StartHeartbeats(handle);
            await WaitForLeasesAsync(reply, cancellationToken).NoContext();
            return (handle, reply);
        }
        catch
        {
            // If the monitors have registered the handle anyway, a heartbeat will close it, or it will expire.
            Forget(command.Handle);
            throw;
        }
    }

    /// <summary>
    /// Waits for the leases of any handles that a command has evicted. An evicted process may rely on its cached object
    /// map until its lease has expired.
    /// </summary>
    public Task WaitForLeasesAsync(VolumeReply? reply, CancellationToken cancellationToken)
    {
        TimeSpan delay = VolumeReply.GetLeaseWait(reply);
        return Task.Delay(delay, Time, cancellationToken);
    }

    public bool IsOpen(ulong number)
    {
        lock (_lock)
        {
            return _handles.ContainsKey(number);
        }
    }

    /// <summary>Stops the heartbeats for a handle.</summary>
    public void Forget(ulong number)
    {
        lock (_lock)
        {
            _handles.Remove(number);
        }
    }

    /// <summary>
    /// Closes a handle that the monitors still have on record, if this client has already closed it. A guest keeps its
    /// attachment, because the reason for which it was closed is no longer known.
    /// </summary>
    public async Task CloseIfStrayAsync(VolumeTarget volume, ulong number)
    {
        if (IsOpen(number))
        {
            return;
        }

        VolumeCommand close = new()
        {
            Volumes = { volume },
            Handle = number,
            Close = new VolumeClose { KeepsGuest = true },
        };
        await SendAsync(close, CancellationToken.None).NoContext();
    }

    /// <summary>
    /// Sends a heartbeat for handles, which renews the lease of each valid one from the time of sending. It also closes
    /// stray handles, which the monitors still list although this client has closed them.
    /// </summary>
    /// <param name="confirm">
    /// Whether only these handles are checked, without any delay. This is false for the periodic heartbeat.
    /// </param>
    /// <returns>False if the monitors could not check all of them.</returns>
    public async Task<bool> CheckAsync(IReadOnlyList<OpenHandle> handles, bool confirm)
    {
        long sentAt = Time.GetTimestamp();
        VolumeCommand command = new() { Heartbeat = CreateHeartbeat(handles, confirm) };
        VolumeReply reply = await SendAsync(command, CancellationToken.None).NoContext();

        ILookup<ulong, HandleStatus> statuses = reply.Handles.ToLookup(static s => s.Number);
        bool areAllChecked = true;
        await Concurrency.ForEachAsync(handles, Volume.ObjectConcurrency, ApplyStatusAsync).NoContext();
        await CloseStrayHandlesAsync(reply).NoContext();
        return areAllChecked;

        async Task ApplyStatusAsync(OpenHandle handle)
        {
            // The reply has no status for a handle that is valid and unchanged.
            HandleStatus? status = statuses[handle.Number].FirstOrDefault();
            bool isChecked = await handle.ApplyAsync(status, reply.VerifiedEpoch, sentAt).NoContext();
            if (!isChecked)
            {
                areAllChecked = false;
            }
        }
    }

    /// <summary>Applies a change of a volume to this client's handles now, instead of at the next heartbeat.</summary>
    public Task RefreshHandlesAsync(VolumeInfo volume)
    {
        OpenHandle[] handles;
        lock (_lock)
        {
            handles = [.. OpenedHandles.Where(h => h.Pool == volume.PoolId && h.Record.Id == volume.Id)];
        }

        if (handles.Length == 0)
        {
            return Task.CompletedTask;
        }

        return CheckAsync(handles, confirm: true);
    }

    /// <summary>Creates a heartbeat for some handles. Only a periodic one takes their load reports with it.</summary>
    private static VolumeHeartbeat CreateHeartbeat(IReadOnlyList<OpenHandle> handles, bool confirm)
    {
        VolumeHeartbeat heartbeat = new() { Confirm = confirm };
        heartbeat.Handles.AddRange(handles.Select(static h => h.CreateReport()));
        LimitWaitReasons(heartbeat);
        if (!confirm)
        {
            AddLoads(heartbeat, handles);
        }

        return heartbeat;
    }

    private static void LimitWaitReasons(VolumeHeartbeat heartbeat)
    {
        IEnumerable<HandleReport> waiting = heartbeat.Handles.Where(static h => h.WaitReason.Length > 0);
        foreach (HandleReport report in waiting.Skip(MaxWaitReasons))
        {
            report.WaitReason = "see its other volumes";
        }
    }

    /// <summary>Adds up to <see cref="MaxLoads"/> load reports, starting with those that have waited longest.</summary>
    /// <param name="handles">The handles, in the order of the heartbeat's reports.</param>
    private static void AddLoads(VolumeHeartbeat heartbeat, IReadOnlyList<OpenHandle> handles)
    {
        int busyHandles = 0;
        IEnumerable<int> oldestFirst = Enumerable.Range(0, handles.Count).OrderBy(i => handles[i].Load.Since);
        foreach (int i in oldestFirst)
        {
            VolumeLoadMeter meter = handles[i].Load;
            if (!meter.IsEmpty)
            {
                busyHandles++;
                if (busyHandles > MaxLoads)
                {
                    continue;
                }
            }

            heartbeat.Handles[i].Load = meter.Take();
        }
    }

    /// <summary>Returns how long a command is retried if it is refused for this reason.</summary>
    private static TimeSpan GetRetryTimeout(ErrorCode reason) =>
        reason switch
        {
            ErrorCode.VolumeBusy => BusyTimeout,
            ErrorCode.VolumeCatalogLoading => LoadingTimeout,
            _ => TimeSpan.Zero,
        };

    /// <summary>
    /// Returns a new handle number. It counts as open from now on, so it is not closed as a stray one.
    /// </summary>
    private ulong ReserveHandleNumber()
    {
        lock (_lock)
        {
            _lastNumber++;
            _handles.Add(_lastNumber, null);
            return _lastNumber;
        }
    }

    /// <summary>Includes a handle in the heartbeats, and starts their loop unless it is already running.</summary>
    private void StartHeartbeats(OpenHandle handle)
    {
        bool wasSendingHeartbeats;
        lock (_lock)
        {
            _handles[handle.Number] = handle;
            wasSendingHeartbeats = _isSendingHeartbeats;
            _isSendingHeartbeats = true;
        }

        if (!wasSendingHeartbeats)
        {
            _ = SendHeartbeatsAsync();
        }
    }

    /// <summary>Closes the handles that the monitors still have on record, but that this client has closed.</summary>
    private async Task CloseStrayHandlesAsync(VolumeReply heartbeatReply)
    {
        foreach (HandleStatus status in heartbeatReply.Handles)
        {
            if (status.Stray is not null)
            {
                await CloseIfStrayAsync(status.Stray, status.Number).NoContext();
            }
        }
    }

    /// <summary>
    /// Sends a command in this client's name, and repeats it for as long as the reason for its refusal allows.
    /// Unlike <see cref="SendAsync"/>, it leaves <see cref="WaitForLeasesAsync"/> to the caller.
    /// </summary>
    public async Task<VolumeReply> SendWithRetryAsync(VolumeCommand command, CancellationToken cancellationToken)
    {
        long started = Time.GetTimestamp();
        while (true)
        {
            CommandResult result = await SubmitAsync(command, cancellationToken).NoContext();
            if (result.Status == CommandStatus.Ok)
            {
                return result.Volume ?? new VolumeReply();
            }

            if (Time.GetElapsedTime(started) >= GetRetryTimeout(result.Code))
            {
                throw VolumeException.Create(result.Code, result.Message);
            }

            await Task.Delay(RetryDelay, Time, cancellationToken).NoContext();
        }
    }

    /// <summary>Sends heartbeats until no valid handle is left or the client is disposed.</summary>
    private async Task SendHeartbeatsAsync()
    {
        while (true)
        {
            await Task.Delay(HeartbeatInterval, Time).NoContext();
            OpenHandle[] handles = GetValidHandlesOrStopHeartbeats();
            if (handles.Length == 0)
            {
                return;
            }

            try
            {
                await CheckAsync(handles, confirm: false).NoContext();
            }
            catch (CairnException)
            {
                // I/O does not depend on the monitors, and the next heartbeat tries again.
            }
            catch (Exception e) when (e is ObjectDisposedException or OperationCanceledException)
            {
                return; // The client was disposed.
            }
        }
    }

    /// <summary>
    /// Returns the handles for the next heartbeat. If there are none, it records that the heartbeat loop has ended, so
    /// that the next handle that is opened starts a new one.
    /// </summary>
    private OpenHandle[] GetValidHandlesOrStopHeartbeats()
    {
        lock (_lock)
        {
            OpenHandle[] handles = [.. OpenedHandles.Where(static h => h.Error is null)];
            if (handles.Length == 0)
            {
                _isSendingHeartbeats = false;
            }

            return handles;
        }
    }
}
