using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Google.Protobuf;

namespace Cairn.Volumes.Catalog;

/// <summary>
/// A client's connection to the volume catalog. It sends commands, and one heartbeat for all volumes that the client
/// has open, which keeps their handles registered and returns what has changed.
/// </summary>
internal sealed class CatalogClient
{
    /// <summary>The monitors limit the size of a request, and an outage may block all volumes at once.</summary>
    private const int MaxWaitReasons = 50;

    /// <summary>For the same reason, busy volumes take turns to report their load.</summary>
    private const int MaxLoads = 500;

    private static readonly TimeSpan HeartbeatInterval = TimeSpan.FromSeconds(2);

    /// <summary>Longer than the monitors take to drop the handle of a job whose process has died.</summary>
    private static readonly TimeSpan BusyTimeout = TimeSpan.FromSeconds(9);

    private static readonly TimeSpan LoadingTimeout = TimeSpan.FromSeconds(60);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(250);

    /// <summary>
    /// How long a closed handle stays registered if its clients may reconnect. Equal to the monitors' session timeout.
    /// </summary>
    private static readonly TimeSpan ReconnectGrace = TimeSpan.FromSeconds(40);

    private static readonly ConditionalWeakTable<CairnClient, CatalogClient> Instances = [];
    private static readonly string ProcessName =
        $"{File.ReadAllText("/proc/self/comm").Trim()}[{Environment.ProcessId}]";

    private readonly Lock _lock = new();

    /// <summary>The handles by number. The value is null while the handle is being opened.</summary>
    private readonly SortedDictionary<ulong, OpenHandle?> _handles = [];

    private readonly Dictionary<ulong, long> _closedAt = [];
    private ulong _lastNumber;
    private bool _isSendingHeartbeats;

    private CatalogClient(CairnClient client) => Client = client;

    public CairnClient Client { get; }

    public TimeProvider Time => Client.Time;

    /// <summary>The lock owner of each volume in this client, which the cluster sees as one writer.</summary>
    public ConcurrentDictionary<(long Pool, string Namespace), object> LockOwners { get; } = [];

    public static CatalogClient For(CairnClient client) => Instances.GetValue(client, static c => new CatalogClient(c));

    /// <summary>Sends a command. It is retried for a while if it is refused for a transient reason.</summary>
    /// <exception cref="VolumeException">The monitors refused it.</exception>
    public async Task<VolumeReply> SendAsync(VolumeCommand command, CancellationToken cancellationToken)
    {
        VolumeReply reply = await SendWithRetryAsync(command, cancellationToken).NoContext();
        await WaitForLeasesAsync(reply, cancellationToken).NoContext();
        return reply;
    }

    /// <returns>The result, which may be a refusal.</returns>
    public async Task<CommandResult> SubmitAsync(Command command, CancellationToken cancellationToken) =>
        CommandResult.Parser.ParseFrom(
            await Client.SendCommandAsync(command.ToByteArray(), cancellationToken).NoContext()
        );

    /// <summary>Sends a command that opens a handle, and keeps the handle registered until it is closed.</summary>
    /// <returns>The handle, which refers to the first of the command's volumes, and the reply.</returns>
    public async Task<(OpenHandle Handle, VolumeReply Reply)> OpenAsync(
        VolumeCommand command,
        CancellationToken cancellationToken
    )
    {
        lock (_lock)
        {
            _handles.Add(command.Handle = ++_lastNumber, null);
        }

        try
        {
            long sentAt = Time.GetTimestamp();
            VolumeReply reply = await SendWithRetryAsync(command, cancellationToken).NoContext();
            OpenHandle handle = new(this, command, reply, sentAt);
            bool startsHeartbeats;
            lock (_lock)
            {
                _handles[command.Handle] = handle;
                (startsHeartbeats, _isSendingHeartbeats) = (!_isSendingHeartbeats, true);
            }

            _ = startsHeartbeats ? SendHeartbeatsAsync() : null;

            // Without heartbeats, a job would expire meanwhile.
            await WaitForLeasesAsync(reply, cancellationToken).NoContext();
            return (handle, reply);
        }
        catch
        {
            Forget(command.Handle); // If the monitors have registered it anyway, a heartbeat closes it, or it expires.
            throw;
        }
    }

    public bool IsOpen(ulong number)
    {
        lock (_lock)
        {
            return _handles.ContainsKey(number);
        }
    }

    /// <summary>Stops the heartbeats for a handle.</summary>
    /// <param name="mayReconnect">
    /// Whether the handle should stay open for a grace period, so that NBD clients can reconnect.
    /// </param>
    public void Forget(ulong number, bool mayReconnect = false)
    {
        lock (_lock)
        {
            _handles.Remove(number);
            if (mayReconnect)
            {
                _closedAt[number] = Time.GetTimestamp();
            }
        }
    }

    /// <summary>Checks handles with the monitors, and applies the result to them.</summary>
    /// <param name="confirm">See <see cref="VolumeHeartbeat.Confirm"/>.</param>
    /// <returns>False if the monitors could not check all of them.</returns>
    public async Task<bool> CheckAsync(IReadOnlyList<OpenHandle> handles, bool confirm)
    {
        long sentAt = Time.GetTimestamp();
        VolumeHeartbeat heartbeat = new()
        {
            Confirm = confirm,
            Handles = { handles.Select(static h => h.CreateReport()) },
        };
        foreach (
            HandleReport report in heartbeat.Handles.Where(static h => h.WaitReason.Length > 0).Skip(MaxWaitReasons)
        )
        {
            report.WaitReason = "see its other volumes";
        }

        int loads = 0;
        foreach (
            (OpenHandle handle, HandleReport report) in handles
                .Zip(heartbeat.Handles)
                .OrderBy(static h => h.First.Load.Since)
        )
        {
            report.Load = !confirm && (handle.Load.IsEmpty || ++loads <= MaxLoads) ? handle.Load.Take() : null;
        }

        VolumeReply reply = await SendAsync(new VolumeCommand { Heartbeat = heartbeat }, CancellationToken.None)
            .NoContext();
        ILookup<ulong, HandleStatus> statuses = reply.Handles.ToLookup(static s => s.Number);
        bool isComplete = true;
        await Concurrency
            .ForEachAsync(handles, Volume.ObjectConcurrency, async handle =>
            {
                if (
                    !await handle
                        .ApplyAsync(statuses[handle.Number].FirstOrDefault(), reply.VerifiedEpoch, sentAt)
                        .NoContext()
                )
                {
                    isComplete = false;
                }
            })
            .NoContext();
        foreach (HandleStatus stray in reply.Handles.Where(s => s.Stray is not null && IsClosed(s.Number)))
        {
            await SendAsync(
                    new VolumeCommand
                    {
                        Volumes = { stray.Stray },
                        Handle = stray.Number,
                        Close = new(),
                    },
                    default
                )
                .NoContext();
        }

        return isComplete;
    }

    /// <summary>Applies a change of a volume to this client's handles now, instead of at the next heartbeat.</summary>
    public Task RefreshHandlesAsync(VolumeInfo volume)
    {
        OpenHandle[] handles;
        lock (_lock)
        {
            handles =
            [
                .. _handles.Values.OfType<OpenHandle>().Where(h => (h.Pool, h.Record.Id) == (volume.PoolId, volume.Id)),
            ];
        }

        return handles.Length == 0 ? Task.CompletedTask : CheckAsync(handles, confirm: true);
    }

    private async Task<VolumeReply> SendWithRetryAsync(VolumeCommand command, CancellationToken cancellationToken)
    {
        command.Client = new VolumeClientInfo
        {
            Id = Client.Id,
            Host = Client.HostName,
            Process = ProcessName,
        };
        for (long started = Time.GetTimestamp(); ; await Task.Delay(RetryDelay, Time, cancellationToken).NoContext())
        {
            CommandResult result = await SubmitAsync(new Command { Volume = command }, cancellationToken).NoContext();
            if (result.Status == CommandStatus.Ok)
            {
                return result.Volume ?? new VolumeReply();
            }

            TimeSpan timeout =
                result.Code == ErrorCode.VolumeBusy ? BusyTimeout
                : result.Code == ErrorCode.VolumeCatalogLoading ? LoadingTimeout
                : TimeSpan.Zero;
            if (Time.GetElapsedTime(started) >= timeout)
            {
                throw VolumeException.Create(result.Code, result.Message);
            }
        }
    }

    /// <summary>An evicted process may answer reads of holes from memory until its lease has expired.</summary>
    private Task WaitForLeasesAsync(VolumeReply reply, CancellationToken cancellationToken) =>
        Task.Delay(reply.Evicted > 0 ? OpenHandle.Lease : TimeSpan.Zero, Time, cancellationToken);

    private bool IsClosed(ulong number)
    {
        lock (_lock)
        {
            return !_handles.ContainsKey(number) && !_closedAt.ContainsKey(number);
        }
    }

    private async Task SendHeartbeatsAsync()
    {
        while (true)
        {
            await Task.Delay(HeartbeatInterval, Time).NoContext();
            OpenHandle[] handles;
            lock (_lock)
            {
                foreach (
                    ulong number in _closedAt
                        .Keys.Where(n => Time.GetElapsedTime(_closedAt[n]) > ReconnectGrace)
                        .ToArray()
                )
                {
                    _closedAt.Remove(number);
                }

                handles = [.. _handles.Values.OfType<OpenHandle>().Where(static h => h.Error is null)];
                if (handles.Length == 0)
                {
                    _isSendingHeartbeats = false;
                    return;
                }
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
}
