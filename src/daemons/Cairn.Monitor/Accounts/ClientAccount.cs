using Cairn.Common;
using Cairn.Messaging.DataPlane;

namespace Cairn.Monitor.Accounts;

/// <summary>
/// Limits the rate at which one entity can make this monitor work. It is a token bucket in which every resource is
/// priced in seconds: using one at its full rate costs one second per second. Thread-safe.
/// </summary>
/// <remarks>
/// The cost of a call is known only afterward, so an account can be overdrawn. Its calls then take turns, and each waits
/// until the debt has been paid off. The framework's rate limiters cannot be charged afterward.
/// </remarks>
internal sealed class ClientAccount(EntityName client, RejectionLog rejectionLog, TimeProvider time)
{
    /// <summary>A call takes about as much again outside of its own context, and a client can use every monitor.</summary>
    private const double CpuShare = 0.1;

    private const double LogBytesPerSecond = 256 << 10;

    /// <summary>Each entry is flushed on every monitor.</summary>
    private const double EntriesPerSecond = 150;

    /// <summary>Each epoch is stored by every OSD, and is sent to every client.</summary>
    private const double EpochsPerSecond = 15;

    /// <summary>This exceeds the calls that a client can have in flight on three monitors.</summary>
    private const int MaxWaitingCalls = 1024;

    private const string Resource = "CPU time and log space of the monitors";

    /// <summary>The size of the bucket. A client that starts a hundred volumes at once stays within it.</summary>
    private static readonly TimeSpan Burst = TimeSpan.FromSeconds(8);

    /// <summary>
    /// Heartbeats wait only beyond this debt. A bulk job thus cannot make the leases of its entity's volumes expire.
    /// </summary>
    private static readonly TimeSpan HeartbeatOverdraft = TimeSpan.FromSeconds(20);

    /// <summary>A call that takes longer is waiting for something, and must not hold up the next one.</summary>
    private static readonly TimeSpan MaxTurn = TimeSpan.FromMilliseconds(50);

    /// <summary>A waiting call records its excess at least this often.</summary>
    private static readonly TimeSpan MaxSleep = TimeSpan.FromSeconds(1);

    private static readonly TimeSpan MinSleep = TimeSpan.FromMilliseconds(1);

    private readonly Lock _gate = new();
    private readonly SemaphoreSlim _callTurn = new(1, 1);
    private readonly SemaphoreSlim _heartbeatTurn = new(1, 1);
    private readonly long _createdTimestamp = time.GetTimestamp();

    /// <summary>The time since the account's creation at which all charges so far will have been paid off.</summary>
    private TimeSpan _paidOffAt;

    private int _waitingCalls;

    /// <summary>How long it takes until the account is no longer overdrawn. It is negative if it is not.</summary>
    public TimeSpan Debt
    {
        get
        {
            lock (_gate)
            {
                return _paidOffAt - time.GetElapsedTime(_createdTimestamp) - Burst;
            }
        }
    }

    public bool IsOverdrawn => Debt > TimeSpan.Zero;

    public bool HasTooManyWaitingCalls => Volatile.Read(ref _waitingCalls) >= MaxWaitingCalls;

    public void ChargeCpu(TimeSpan cpuTime) => Charge(cpuTime.TotalSeconds / CpuShare);

    /// <summary>Charges bytes that were added to the Raft log or to the map history.</summary>
    public void ChargeBytes(double bytes) => Charge(bytes / LogBytesPerSecond);

    /// <param name="share">The client's part of the entry, from 0 to 1.</param>
    public void ChargeEntry(double share) => Charge(share / EntriesPerSecond);

    /// <param name="share">The client's part of the epoch, from 0 to 1.</param>
    public void ChargeEpoch(double share) => Charge(share / EpochsPerSecond);

    /// <summary>Serves a call when it is its turn and the account is no longer overdrawn.</summary>
    public Task ServeCallInTurnAsync(Func<Task> serve, CancellationToken cancellationToken) =>
        ServeInTurnAsync(_callTurn, TimeSpan.Zero, serve, cancellationToken);

    /// <summary>Serves a heartbeat, which waits only for other heartbeats, and only if the debt is large.</summary>
    public Task ServeHeartbeatInTurnAsync(Func<Task> serve, CancellationToken cancellationToken)
    {
        if (Debt <= HeartbeatOverdraft)
        {
            return serve();
        }

        return ServeInTurnAsync(_heartbeatTurn, HeartbeatOverdraft, serve, cancellationToken);
    }

    private async Task ServeInTurnAsync(
        SemaphoreSlim turn,
        TimeSpan overdraft,
        Func<Task> serve,
        CancellationToken cancellationToken
    )
    {
        rejectionLog.RecordExcess(client, Resource);
        await WaitForTurnAsync(turn, cancellationToken);

        Task serving;
        try
        {
            await WaitForDebtAsync(overdraft, cancellationToken);

            // The turn lasts until the call has been charged. Otherwise all waiting calls would start at once.
            serving = serve();
            await serving
                .WaitAsync(MaxTurn, time, CancellationToken.None)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        finally
        {
            turn.Release();
        }

        await serving;
    }

    private async Task WaitForTurnAsync(SemaphoreSlim turn, CancellationToken cancellationToken)
    {
        Interlocked.Increment(ref _waitingCalls);
        try
        {
            await turn.WaitAsync(cancellationToken);
        }
        finally
        {
            Interlocked.Decrement(ref _waitingCalls);
        }
    }

    private async Task WaitForDebtAsync(TimeSpan overdraft, CancellationToken cancellationToken)
    {
        TimeSpan remaining = Debt - overdraft;
        while (remaining > TimeSpan.Zero)
        {
            rejectionLog.RecordExcess(client, Resource);
            TimeSpan sleep = new(Math.Clamp(remaining.Ticks, MinSleep.Ticks, MaxSleep.Ticks));
            await Task.Delay(sleep, time, cancellationToken);
            remaining = Debt - overdraft;
        }
    }

    private void Charge(double seconds)
    {
        lock (_gate)
        {
            // An idle account does not save up more than the burst.
            TimeSpan now = time.GetElapsedTime(_createdTimestamp);
            TimeSpan start = _paidOffAt > now ? _paidOffAt : now;
            _paidOffAt = start + TimeSpan.FromSeconds(seconds);
        }
    }
}
