using Cairn.Messaging.Wire;
using Grpc.Core;
using Monitor = Cairn.Messaging.ControlPlane.MonitorSelector.Monitor;

namespace Cairn.Messaging.ControlPlane;

/// <summary>
/// Makes the calls of a <see cref="MonitorSession"/>, with failover and hedging. If a monitor fails, the next is tried.
/// If one is slow to respond, the request is also sent to the next, and the first reply wins. Several monitors may
/// therefore process the same request, so every request must be idempotent.
/// </summary>
/// <remarks>The call timeout covers a whole call, including its retries on other monitors.</remarks>
internal sealed class MonitorCaller(
    MonitorSelector monitors,
    IdentityMaintainer identityMaintainer,
    TimeSpan callTimeout,
    TimeProvider time
)
{
    /// <summary>
    /// The time to wait for a reply before also asking the next monitor. It is longer than most replies take, and a
    /// hung monitor would never reply.
    /// </summary>
    public static readonly TimeSpan HedgeDelay = TimeSpan.FromMilliseconds(500);

    /// <summary>The delay is shorter until the first reply, because no monitor is known to be working yet.</summary>
    private static readonly TimeSpan InitialHedgeDelay = TimeSpan.FromMilliseconds(100);

    private volatile Monitor? _lastResponder;
    private volatile bool _hasCheckedTrust;

    /// <summary>The monitor that most recently completed a call successfully, or null if none has.</summary>
    public Monitor? LastResponder => _lastResponder;

    private TimeSpan CurrentHedgeDelay => _lastResponder is null ? InitialHedgeDelay : HedgeDelay;

    /// <inheritdoc cref="MonitorSession.CallAsync"/>
    public Task<T> CallAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<T>> call,
        CancellationToken cancellationToken
    )
    {
        return CallWithFailoverAsync(Start, cancellationToken);

        PendingCall<T> Start(Monitor monitor, CallOptions options)
        {
            AsyncUnaryCall<T> started = call(monitor.Client, options);
            return new(started, started.ResponseAsync);
        }
    }

    /// <inheritdoc cref="MonitorSession.ReadStreamAsync"/>
    public Task<List<T>> ReadStreamAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncServerStreamingCall<T>> call,
        CancellationToken cancellationToken
    )
    {
        return CallWithFailoverAsync(Start, cancellationToken);

        PendingCall<List<T>> Start(Monitor monitor, CallOptions options)
        {
            AsyncServerStreamingCall<T> started = call(monitor.Client, options);
            return new(started, ReadAllAsync(started, options.CancellationToken));
        }
    }

    /// <inheritdoc cref="MonitorSession.OpenServerStreamAsync"/>
    public Task<OpenedStream<T>> OpenStreamAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncServerStreamingCall<T>> call,
        CancellationToken cancellationToken
    )
    {
        return CallWithFailoverAsync(Start, cancellationToken);

        PendingCall<OpenedStream<T>> Start(Monitor monitor, CallOptions options)
        {
            // A gRPC deadline would apply to the whole stream, which is unbounded.
            CallOptions withoutDeadline = new(cancellationToken: options.CancellationToken);
            AsyncServerStreamingCall<T> started = call(monitor.Client, withoutDeadline);
            return new(started, WaitForHeadersAsync(monitor, started));
        }
    }

    /// <summary>
    /// Starts the call on one monitor after another, until one replies or rejects it, or the call times out. A slow
    /// monitor is not abandoned: after a short (hedge) delay the next one is asked too, and the first reply wins.
    /// </summary>
    private async Task<T> CallWithFailoverAsync<T>(
        Func<Monitor, CallOptions, PendingCall<T>> startCall,
        CancellationToken cancellationToken
    )
    {
        DateTime deadline = time.GetDeadline(callTimeout);
        await identityMaintainer.EnsureCertificateAsync(cancellationToken).ConfigureAwait(false);

        CallOptions callOptions = new(deadline: deadline, cancellationToken: cancellationToken);
        TimeSpan backoff = MonitorBackoff.Min;
        RpcException? errorToReport = null;
        using HedgedCalls<T> calls = new(startCall, callOptions, time);
        for (int attempt = 1; ; attempt++)
        {
            // The current monitor is shared with other calls, and SwitchToNextMonitor advances it.
            Monitor askedLast = monitors.Current;
            calls.StartUnlessPending(askedLast);

            // The first call to end may be one from an earlier attempt.
            Monitor? finished = await calls.WaitForAnyAsync(CurrentHedgeDelay).ConfigureAwait(false);
            if (finished is null)
            {
                // No call has ended within the hedge delay. They all stay pending while the next monitor is asked.
                monitors.SwitchToNextMonitor(askedLast);
                ThrowIfPastDeadline(deadline, errorToReport);
                continue;
            }

            PendingCall<T> completed = calls.Remove(finished);
            try
            {
                T result = await completed.Result.ConfigureAwait(false);
                RecordReplyFrom(finished);
                return result;
            }
            catch (RpcException e)
            {
                completed.Call.Dispose();
                ThrowIfNotRetryable(e, cancellationToken);
                errorToReport = RpcFailureClassifier.SelectErrorToReport(errorToReport, e);
            }

            // The call failed transiently. The next monitor is tried only if there is time left for a backoff.
            ThrowIfPastDeadline(deadline - backoff, errorToReport);
            monitors.SwitchToNextMonitor(finished);

            // Monitors are tried without a pause until each has had its turn. A round that ends with a slow monitor
            // skips the pause, but has already waited for the hedge delay.
            bool isEndOfRound = attempt % monitors.All.Count == 0;
            if (isEndOfRound)
            {
                await ThrowIfCertificateIsUntrustedAsync(cancellationToken).ConfigureAwait(false);
                await Task.Delay(backoff, time, cancellationToken).ConfigureAwait(false);
                backoff = MonitorBackoff.GetNext(backoff);
            }
        }
    }

    private void RecordReplyFrom(Monitor monitor)
    {
        _lastResponder = monitor;
        monitors.RecordSuccess();
    }

    /// <summary>
    /// Throws if this host missed the end of a CA rotation, in which the cluster replaces its certificate authority.
    /// The monitors then reject its certificate in the TLS handshake, which looks as if they were down. A renewal needs
    /// no client certificate, so it is used as a probe that returns the real reason.
    /// </summary>
    private async Task ThrowIfCertificateIsUntrustedAsync(CancellationToken cancellationToken)
    {
        // The check is needed only once, and not at all if a monitor has already accepted the certificate.
        bool isTrustKnown = _hasCheckedTrust || _lastResponder is not null;
        if (isTrustKnown)
        {
            return;
        }

        bool mayHaveMissedRotation = identityMaintainer.IsInCaRotation && !identityMaintainer.IsMonitor;
        if (!mayHaveMissedRotation)
        {
            return;
        }

        // CertificateUntrusted is the error that this probe looks for, so the filter lets it reach the caller.
        try
        {
            await identityMaintainer.RenewCertificateAsync(cancellationToken).ConfigureAwait(false);
            _hasCheckedTrust = true;
        }
        catch (MonitorException e) when (e.Code != ErrorCode.CertificateUntrusted)
        {
            _hasCheckedTrust = true; // The monitors are down, or have another problem that the call will report.
        }
    }

    private void ThrowIfPastDeadline(DateTime deadline, RpcException? failure)
    {
        if (time.GetUtcNow().UtcDateTime < deadline)
        {
            return;
        }

        string addresses = string.Join(", ", monitors.All.Select(static m => m.Address));
        string reason = FormatReason(failure);
        throw new MonitorException(
            StatusCode.Unavailable,
            $"no monitor was available within {callTimeout.TotalSeconds:0.###}s (tried {addresses}): {reason}",
            failure
        );
    }

    private static string FormatReason(RpcException? failure)
    {
        string? reason = failure is null ? null : RpcFailureClassifier.GetReason(failure);
        if (string.IsNullOrEmpty(reason))
        {
            return "no response; run 'cairn mon stat' to check that enough monitors are running";
        }

        return reason;
    }

    /// <summary>Throws unless a retry may succeed.</summary>
    private static void ThrowIfNotRetryable(RpcException failure, CancellationToken cancellationToken)
    {
        if (failure.StatusCode == StatusCode.Cancelled && cancellationToken.IsCancellationRequested)
        {
            throw new OperationCanceledException(failure.Status.Detail, failure, cancellationToken);
        }

        if (!RpcFailureClassifier.IsTransient(failure.StatusCode))
        {
            throw RpcFailureClassifier.ToMonitorException(failure);
        }
    }

    private static async Task<List<T>> ReadAllAsync<T>(
        AsyncServerStreamingCall<T> call,
        CancellationToken cancellationToken
    )
    {
        List<T> all = [];
        await foreach (T item in call.ResponseStream.ReadAllAsync(cancellationToken).ConfigureAwait(false))
        {
            all.Add(item);
        }

        return all;
    }

    private static async Task<OpenedStream<T>> WaitForHeadersAsync<T>(Monitor monitor, AsyncServerStreamingCall<T> call)
    {
        await call.ResponseHeadersAsync.ConfigureAwait(false);
        return new OpenedStream<T>(monitor, call);
    }

    /// <summary>
    /// A stream whose headers have arrived, and the monitor that serves it. The caller disposes the stream.
    /// </summary>
    internal readonly record struct OpenedStream<T>(Monitor Monitor, AsyncServerStreamingCall<T> Stream);

    /// <summary>A call to one monitor. Disposing <paramref name="Call"/> cancels it.</summary>
    private readonly record struct PendingCall<T>(IDisposable Call, Task<T> Result);

    /// <summary>The pending calls of one request, at most one for each monitor. Disposing this cancels them.</summary>
    private sealed class HedgedCalls<T>(
        Func<Monitor, CallOptions, PendingCall<T>> startCall,
        CallOptions options,
        TimeProvider time
    ) : IDisposable
    {
        private readonly Dictionary<Monitor, PendingCall<T>> _pending = [];

        /// <summary>Starts the call on a monitor, unless that monitor is still working on an earlier attempt.</summary>
        public void StartUnlessPending(Monitor monitor)
        {
            if (!_pending.ContainsKey(monitor))
            {
                PendingCall<T> started = startCall(monitor, options);
                _pending.Add(monitor, started);
            }
        }

        /// <returns>A monitor whose call has succeeded or failed, or null if none has within the timeout.</returns>
        public async Task<Monitor?> WaitForAnyAsync(TimeSpan timeout)
        {
            Task anyCompleted = Task.WhenAny(_pending.Values.Select(static pending => pending.Result));
            Task completedOrTimedOut = anyCompleted.WaitAsync(timeout, time, CancellationToken.None);
            await completedOrTimedOut.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

            foreach ((Monitor monitor, PendingCall<T> pending) in _pending)
            {
                if (pending.Result.IsCompleted)
                {
                    return monitor;
                }
            }

            return null;
        }

        /// <summary>Hands a monitor's call over to the caller.</summary>
        public PendingCall<T> Remove(Monitor monitor)
        {
            _pending.Remove(monitor, out PendingCall<T> call);
            return call;
        }

        public void Dispose()
        {
            foreach (PendingCall<T> pending in _pending.Values)
            {
                pending.Call.Dispose();
            }
        }
    }
}
