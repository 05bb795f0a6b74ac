using Cairn.Messaging;
using Cairn.Messaging.DataPlane;
using Cairn.Security;

namespace Cairn.Hosting.Listening;

/// <summary>
/// Slows down a key that opens many connections from one host, because each handshake takes milliseconds of CPU time.
/// After a burst, the key can open 40 connections per second if it closes them again, and 10 if it keeps them.
/// Thread-safe.
/// </summary>
/// <remarks>
/// A connection is only delayed, and never refused. The key is known only during the handshake, so this has no effect
/// on a peer that starts further handshakes without waiting for the earlier ones.
/// </remarks>
public sealed class ConnectionPacer(RejectionLog rejectionLog, TimeProvider time)
{
    public const int BurstConnections = 64;

    /// <summary>This is well below every timeout for connecting.</summary>
    public const long MaxDelayMs = 1000;

    private const long ConnectionCostMs = 100;

    /// <summary>A script that runs one command after another must not be slowed down.</summary>
    private const long RefundMs = 75;

    private const long BurstMs = BurstConnections * ConnectionCostMs;
    private const int MaxAccounts = 4096;

    private readonly Lock _gate = new();

    /// <summary>The monotonic time at which the connections of each account will have been paid off.</summary>
    private readonly Dictionary<Account, long> _paidOffAtMs = [];

    /// <summary>Counts a new connection, and waits until it may be served.</summary>
    /// <returns>Whether the connection has had to wait.</returns>
    public async Task<bool> WaitForTurnAsync(Credential key, string host, CancellationToken cancellationToken)
    {
        long delayMs = Charge(new Account(key, host));
        if (delayMs <= 0)
        {
            return false;
        }

        await Task.Delay(TimeSpan.FromMilliseconds(delayMs), time, cancellationToken).ConfigureAwait(false);
        return true;
    }

    /// <summary>Lets health name a client whose connection has had to wait. Its key must have been verified.</summary>
    public void ReportDelay(Credential key) => rejectionLog.RecordExcess(key.Name, "new connections");

    /// <summary>Returns most of the cost of a connection that has been closed.</summary>
    public void Refund(Credential key, string host)
    {
        Account account = new(key, host);
        lock (_gate)
        {
            if (_paidOffAtMs.TryGetValue(account, out long paidOffAtMs))
            {
                _paidOffAtMs[account] = paidOffAtMs - RefundMs;
            }
        }
    }

    /// <returns>The milliseconds that the connection must wait, which are negative within the burst.</returns>
    private long Charge(Account account)
    {
        lock (_gate)
        {
            // A peer can claim any key before its handshake ends. Forgetting the accounts only grants a new burst.
            if (_paidOffAtMs.Count >= MaxAccounts)
            {
                _paidOffAtMs.Clear();
            }

            long nowMs = time.GetMonotonicMs();
            long earlierDebtMs = Math.Max(_paidOffAtMs.GetValueOrDefault(account, nowMs) - nowMs, 0);
            long debtMs = Math.Min(earlierDebtMs + ConnectionCostMs, BurstMs + MaxDelayMs);
            _paidOffAtMs[account] = nowMs + debtMs;
            return debtMs - BurstMs;
        }
    }

    private readonly record struct Account(Credential Key, string Host);
}
