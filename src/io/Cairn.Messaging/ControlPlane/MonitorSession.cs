using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Codecs;
using Cairn.Maps.Commands;
using Cairn.Maps.History;
using Cairn.Maps.Monitors;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Messaging.ControlPlane;

/// <summary>
/// A client's or OSD's session with the monitors: calls, streams, and a subscription to the maps. Any monitor will do, because they forward
/// what needs the leader. When one fails, the next is asked. When one is silent for a while, the next is asked too, and the first answer
/// counts.
/// </summary>
public sealed class MonitorSession : IAsyncDisposable
{
    // This is longer than most answers take. A monitor that hangs would never answer.
    private static readonly TimeSpan AnswerPatience = TimeSpan.FromMilliseconds(500);

    // The wait is shorter until the first answer, because no monitor is known to work yet.
    private static readonly TimeSpan FirstPatience = TimeSpan.FromMilliseconds(100);
    // Long enough for an election or two. Without a quorum the maps are followed unchecked, since nobody makes new ones.
    private static readonly TimeSpan LeaderPatience = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan BackoffMin = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan BackoffMax = TimeSpan.FromSeconds(1);

    private readonly MonitorRing _ring;
    private readonly EntityIdentity _identity;
    private readonly CertificateKeeper _keeper;
    private readonly Guid _fsid;
    private readonly TimeSpan _callTimeout;
    private readonly ILogger _logger;
    private readonly CancellationTokenSource _stopping = new();
    private readonly Reminder _foreign = new();
    private volatile bool _hasAnswer;
    private volatile bool _hasTriedRenewal;
    private Task _subscription = Task.CompletedTask;
    private Task _renewals = Task.CompletedTask;

    public MonitorSession(CairnConfig config, EntityIdentity identity, ILogger logger)
        : this(config.MonitorHosts, identity, config.Fsid, config.GetDuration("rados_mon_op_timeout"), logger)
    {
    }

    /// <param name="callTimeout">Longest time for one call, retries on other monitors included (<c>rados_mon_op_timeout</c>).</param>
    public MonitorSession(IReadOnlyList<HostPort> monitors, EntityIdentity identity, Guid fsid, TimeSpan callTimeout, ILogger logger)
    {
        if (monitors.Count == 0)
        {
            throw new ArgumentException("no monitor addresses (mon_host)", nameof(monitors));
        }

        _ring = new MonitorRing(monitors, identity);
        _identity = identity;
        _keeper = new CertificateKeeper(identity, RenewAsync, logger);
        _fsid = fsid;
        _callTimeout = callTimeout;
        _logger = logger;
    }

    /// <summary>
    /// The fault that ended the subscription before the first map: the monitors are of another cluster, or do not let us in.
    /// </summary>
    public MonitorException? Fault { get; private set; }

    public TimeProvider Time => _identity.Time;

    /// <summary>A client for each monitor, for questions that a monitor can only answer about itself.</summary>
    public IEnumerable<MonitorService.MonitorServiceClient> Each => _ring.All.Select(static m => m.Client);

    /// <summary>
    /// Follows the maps from <paramref name="have"/> until disposed, or from the newest if that is null. Call it once per session.
    /// </summary>
    /// <param name="holdsData">
    /// True for an OSD, which never leaves the history of its map. A client may have got its first map from the wrong monitors. It switches
    /// to another history if that one's leader knows of no OSD that contradicts it.
    /// </param>
    public void Subscribe(OsdMap? have, IMapSink sink, bool holdsData = false)
    {
        Invariant.Require(_subscription.IsCompleted && Fault is null, "a session has one subscription");
        FollowMembersAndKeys(have);
        _hasTriedRenewal = true; // From now on no call has to wait for that.
        _renewals = Task.Run(() => _keeper.RunAsync(_stopping.Token));
        _subscription = Task.Run(() => FollowAsync(have, sink, holdsData));
    }

    /// <summary>Has the certificate renewed now. The session does that by itself when it is due.</summary>
    /// <exception cref="MonitorException">The monitors refuse, or none could do it.</exception>
    public Task RenewAsync(CancellationToken cancellationToken) =>
        CertificateDesk.RenewAsync(_identity, _ring.All.Select(static m => m.Address), cancellationToken);

    /// <summary>Submits a command, with an id of its own if it has none. Retries are applied once.</summary>
    /// <returns>The result, which may be a refusal.</returns>
    public Task<CommandResult> SubmitAsync(Command command, CancellationToken cancellationToken)
    {
        Command sent = command;
        if (command.Id.IsEmpty)
        {
            // Set the id in a copy. If the caller submits the same object again, that is a new command and not a retry.
            sent = command.Clone();
            sent.Id = ByteString.CopyFrom(Guid.NewGuid().ToByteArray(bigEndian: true));
        }

        return CallAsync((client, options) => client.SubmitCommandAsync(sent, options), cancellationToken);
    }

    /// <summary>Makes a call that may be repeated.</summary>
    /// <exception cref="MonitorException">Refused, or nobody answered in time.</exception>
    public Task<T> CallAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<T>> call, CancellationToken cancellationToken) =>
        AskAsync(
            (monitor, options) =>
            {
                AsyncUnaryCall<T> begun = call(monitor.Client, options);
                return (begun, begun.ResponseAsync);
            },
            cancellationToken);

    /// <summary>Reads the whole of a stream that has an end, and may be read again from its beginning.</summary>
    /// <exception cref="MonitorException">Refused, or nobody answered in time.</exception>
    public Task<List<T>> ListAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncServerStreamingCall<T>> call, CancellationToken cancellationToken) =>
        AskAsync(
            (monitor, options) =>
            {
                AsyncServerStreamingCall<T> begun = call(monitor.Client, options);
                return (begun, ReadAllAsync(begun, options.CancellationToken));
            },
            cancellationToken);

    /// <summary>
    /// Opens a stream that has no end, on a monitor that answers: it sends its headers at once. When it breaks the caller opens another.
    /// </summary>
    /// <exception cref="MonitorException">Refused, or nobody answered in time.</exception>
    public async Task<(HostPort Monitor, AsyncServerStreamingCall<T> Stream)> OpenAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncServerStreamingCall<T>> call, CancellationToken cancellationToken)
    {
        (MonitorRing.Monitor monitor, AsyncServerStreamingCall<T> stream) =
            await OpenWithAsync(call, cancellationToken).ConfigureAwait(false);
        return (monitor.Address, stream);
    }

    /// <summary>Returns the newest epoch that the monitors know, for a caller that misses something in its own map.</summary>
    /// <exception cref="MonitorException">
    /// Nobody answered in time, or the monitors report that they have lost part of their history.
    /// </exception>
    public async Task<Epoch> FindNewestEpochAsync(CancellationToken cancellationToken)
    {
        MonStatReply stat = await CallAsync(
            static (client, options) => client.MonStatAsync(new MonStatRequest(), options), cancellationToken).ConfigureAwait(false);
        return await PastLostAsync(cancellationToken).ConfigureAwait(false) is { Length: > 0 } lost
            ? throw new MonitorException(StatusCode.FailedPrecondition, lost) { Code = ErrorCode.HistoryDiverged }
            : new Epoch(stat.Epoch);
    }

    public async ValueTask DisposeAsync()
    {
        await _stopping.CancelAsync().ConfigureAwait(false);
        await _subscription.ConfigureAwait(false);
        await _renewals.ConfigureAwait(false);
        _ring.Dispose();
    }

    /// <summary>The next call and subscription go to another monitor: the one asked now has nothing that can be used.</summary>
    public void AskAnother() => _ring.MoveOn(_ring.Current);

    private Task<(MonitorRing.Monitor Monitor, AsyncServerStreamingCall<T> Stream)> OpenWithAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncServerStreamingCall<T>> call, CancellationToken cancellationToken) =>
        AskAsync(
            (monitor, options) =>
            {
                AsyncServerStreamingCall<T> begun = call(monitor.Client, new CallOptions(cancellationToken: options.CancellationToken));
                return (begun, OpenedAsync(monitor, begun));
            },
            cancellationToken);

    private async Task FollowAsync(OsdMap? have, IMapSink sink, bool holdsData)
    {
        OsdMap? map = have;
        bool wantsFull = have is null;
        bool wasLetIn = have is not null;
        TimeSpan backoff = BackoffMin;
        while (!_stopping.IsCancellationRequested)
        {
            MonitorRing.Monitor monitor = _ring.Current;
            try
            {
                SubscribeMapsRequest request = NewSubscription(map, wantsFull);
                (monitor, AsyncServerStreamingCall<MapUpdate> opened) = await OpenWithAsync(
                    (client, options) => client.SubscribeMaps(request, options), _stopping.Token).ConfigureAwait(false);
                using AsyncServerStreamingCall<MapUpdate> stream = opened;
                bool isTrusted = map is null;
                await foreach (MapUpdate update in stream.ResponseStream.ReadAllAsync(_stopping.Token).ConfigureAwait(false))
                {
                    if (!isTrusted && await PastLostAsync(_stopping.Token).ConfigureAwait(false) is { Length: > 0 } lost)
                    {
                        throw new ForeignMapException(lost);
                    }

                    isTrusted = true;
                    map = MapUpdates.Apply(map, update, sink);
                    wantsFull = map is null;
                    FollowMembersAndKeys(map);
                    wasLetIn = true;
                    backoff = BackoffMin;
                }
            }
            catch (Exception) when (_stopping.IsCancellationRequested)
            {
                return;
            }
            catch (Exception e) when (e is RpcException or MonitorException)
            {
                MonitorException lost = e as MonitorException ?? Of((RpcException)e);
                LogSubscriptionFailure(lost);
                if (!IsTransient(lost.Status) && !wasLetIn)
                {
                    Fault = lost;
                    return;
                }

                backoff = IsTransient(lost.Status) ? backoff : BackoffMax; // An admin may let us in again.
            }
            catch (Exception e) when (e is OsdMapMismatchException or MapFormatException)
            {
                // Start over from a full map: then whatever went wrong in ours is gone.
                ControlPlaneLog.MapDiverged(_logger, monitor.Address, e.Message);
                wantsFull = true;
            }
            catch (ForeignMapException e)
            {
                // Keep our map: the right monitors will continue from it.
                LogForeignMonitors(monitor, e);
                backoff = BackoffMax;
                if (!holdsData && await PastLostAsync(_stopping.Token).ConfigureAwait(false) is "")
                {
                    (map, wantsFull) = (null, true);
                    sink.OnOtherHistory();
                }
            }

            _ring.MoveOn(monitor);
            await Task.Delay(backoff, Time, CancellationToken.None).ConfigureAwait(false);
            backoff = Double(backoff);
        }
    }

    private SubscribeMapsRequest NewSubscription(OsdMap? map, bool wantsFull) => new()
    {
        HaveEpoch = wantsFull ? 0 : map!.Epoch.Value,
        Fsid = ByteString.CopyFrom(_fsid.ToByteArray(bigEndian: true)),
        Newest = map.ToWire(),
    };

    private void FollowMembersAndKeys(OsdMap? map)
    {
        _ring.Follow(map?.Monitors ?? MonitorMap.None);
        if (map is not null)
        {
            _identity.Follow(map);
        }
    }

    private void LogSubscriptionFailure(MonitorException lost)
    {
        if (IsTransient(lost.Status))
        {
            ControlPlaneLog.SubscriptionLost(_logger, lost.Message);
        }
        else
        {
            ControlPlaneLog.SubscriptionRefused(_logger, lost.Message);
        }
    }

    private void LogForeignMonitors(MonitorRing.Monitor monitor, ForeignMapException e)
    {
        if (_foreign.IsDue(Time))
        {
            ControlPlaneLog.ForeignMonitors(_logger, monitor.Address, e.Message);
        }
    }

    /// <summary>
    /// Asks whether the monitors have lost history, before the first map of a renewed subscription. Monitors that were restored from an
    /// older copy would mislead anyone who has not seen the lost maps.
    /// </summary>
    /// <returns>The leader's evidence from OSDs against its maps. Empty if there is none, and null if there is no leader to ask.</returns>
    private async Task<string?> PastLostAsync(CancellationToken cancellationToken)
    {
        using TimeoutSource patience = new(LeaderPatience, Time, cancellationToken);
        try
        {
            ProbeReply leader = await CallAsync(
                static (client, options) => client.ProbeAsync(new ProbeRequest { Confirm = true }, options),
                patience.Token).ConfigureAwait(false);
            return leader.PastLost;
        }
        catch (Exception e) when (e is MonitorException or OperationCanceledException)
        {
            return null;
        }
    }

    /// <param name="ask">Begins a call. It is hung up on if another monitor answers first.</param>
    private async Task<T> AskAsync<T>(
        Func<MonitorRing.Monitor, CallOptions, (IDisposable Call, Task<T> Answer)> ask, CancellationToken cancellationToken)
    {
        DateTime deadline = Time.GetDeadline(_callTimeout);
        await RenewFirstAsync(cancellationToken).ConfigureAwait(false);
        TimeSpan backoff = BackoffMin;
        RpcException? last = null;
        var asked = new Dictionary<MonitorRing.Monitor, (IDisposable Call, Task<T> Answer)>();
        try
        {
            for (int attempt = 1; ; attempt++)
            {
                MonitorRing.Monitor current = _ring.Current;
                if (!asked.ContainsKey(current))
                {
                    asked.Add(current, ask(current, new CallOptions(deadline: deadline, cancellationToken: cancellationToken)));
                }

                if (await FirstEndedAsync(asked).ConfigureAwait(false) is not { } ended)
                {
                    _ring.MoveOn(current);
                    ThrowIfOver(deadline, last);
                    continue;
                }

                asked.Remove(ended, out (IDisposable Call, Task<T> Answer) begun);
                try
                {
                    T result = await begun.Answer.ConfigureAwait(false);
                    _hasAnswer = true;
                    _ring.Trust(ended);
                    return result;
                }
                catch (RpcException e)
                {
                    begun.Call.Dispose();
                    ThrowIfFinal(e, cancellationToken);
                    last = RpcFailures.MoreTelling(last, e);
                }

                ThrowIfOver(deadline - backoff, last);
                _ring.MoveOn(ended);
                if (attempt % _ring.All.Count == 0)
                {
                    await Task.Delay(backoff, Time, cancellationToken).ConfigureAwait(false);
                    backoff = Double(backoff);
                }
            }
        }
        finally
        {
            foreach ((IDisposable pending, _) in asked.Values)
            {
                pending.Dispose();
            }
        }
    }

    /// <summary>
    /// A short-lived command follows no maps, so it tries once to renew its certificate before its first call. Without a valid certificate
    /// no call can succeed.
    /// </summary>
    private async Task RenewFirstAsync(CancellationToken cancellationToken)
    {
        if (_hasTriedRenewal && !_identity.HasEnded)
        {
            return;
        }

        _hasTriedRenewal = true;
        if (await _keeper.TryRenewAsync(cancellationToken).ConfigureAwait(false) is { } failure && _identity.HasEnded)
        {
            throw new MonitorException(failure.Status, $"{failure.Message}; {_identity.DescribeTime()}", failure);
        }
    }

    /// <returns>The monitor whose call ended first, or null if none ended in time.</returns>
    private async Task<MonitorRing.Monitor?> FirstEndedAsync<T>(Dictionary<MonitorRing.Monitor, (IDisposable, Task<T> Answer)> asked)
    {
        using CancellationTokenSource enough = new(_hasAnswer ? AnswerPatience : FirstPatience, Time);
        Task patience = Task.Delay(Timeout.InfiniteTimeSpan, Time, enough.Token);
        await Task.WhenAny([patience, .. asked.Values.Select(static a => a.Answer)]).ConfigureAwait(false);
        await enough.CancelAsync().ConfigureAwait(false);
        return asked.FirstOrDefault(static a => a.Value.Answer.IsCompleted).Key;
    }

    private static async Task<List<T>> ReadAllAsync<T>(AsyncServerStreamingCall<T> call, CancellationToken cancellationToken)
    {
        List<T> all = [];
        await foreach (T item in call.ResponseStream.ReadAllAsync(cancellationToken).ConfigureAwait(false))
        {
            all.Add(item);
        }

        return all;
    }

    private static async Task<(MonitorRing.Monitor, AsyncServerStreamingCall<T>)> OpenedAsync<T>(
        MonitorRing.Monitor monitor, AsyncServerStreamingCall<T> call)
    {
        await call.ResponseHeadersAsync.ConfigureAwait(false);
        return (monitor, call);
    }

    /// <summary>Throws unless a retry may succeed.</summary>
    private static void ThrowIfFinal(RpcException e, CancellationToken cancellationToken)
    {
        if (e.StatusCode == StatusCode.Cancelled && cancellationToken.IsCancellationRequested)
        {
            throw new OperationCanceledException(e.Status.Detail, e, cancellationToken);
        }

        if (!IsTransient(e.StatusCode))
        {
            throw Of(e);
        }
    }

    private void ThrowIfOver(DateTime end, RpcException? last)
    {
        if (Time.GetUtcNow().UtcDateTime >= end)
        {
            throw new MonitorException(
                StatusCode.Unavailable,
                $"no monitor could answer within {_callTimeout.TotalSeconds:0.###}s "
                + $"(asked {string.Join(", ", _ring.All.Select(static m => m.Address))}): {Reason(last)}",
                last);
        }
    }

    private static string Reason(RpcException? last) =>
        last is not null && RpcFailures.ReasonOf(last) is { Length: > 0 } reason
            ? reason
            : "no answer; 'cairn mon stat' says whether enough of them run";

    private static MonitorException Of(RpcException e) => new(e.StatusCode, e.Status.Detail, e);

    private static TimeSpan Double(TimeSpan backoff) => backoff * 2 < BackoffMax ? backoff * 2 : BackoffMax;

    private static bool IsTransient(StatusCode status) =>
        status is StatusCode.Unavailable or StatusCode.DeadlineExceeded or StatusCode.Cancelled
            or StatusCode.Aborted or StatusCode.Internal or StatusCode.Unknown;
}
