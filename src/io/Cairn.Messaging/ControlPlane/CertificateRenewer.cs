using System.Threading.Channels;
using Cairn.Security;
using Microsoft.Extensions.Logging;

namespace Cairn.Messaging.ControlPlane;

/// <summary>
/// Renews the process's certificate when it is about to expire, has expired, or was issued by a CA that is being
/// retired.
/// </summary>
/// <param name="renew">Renews the certificate, or throws <see cref="MonitorException"/>.</param>
public sealed class CertificateRenewer(EntityIdentity identity, Func<CancellationToken, Task> renew, ILogger logger)
{
    private static readonly TimeSpan MinDelay = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan MaxDelay = TimeSpan.FromHours(1);

    /// <summary>
    /// Short, because a process with an expired certificate can do nothing else, and the monitors may just be starting.
    /// </summary>
    private static readonly TimeSpan MaxDelayWhenExpired = TimeSpan.FromSeconds(2);

    private readonly LogThrottle _failureLogThrottle = new();

    /// <summary>Renews the certificate if renewal is due.</summary>
    /// <returns>The failure, or null if the certificate was renewed or renewal was not due.</returns>
    public async Task<MonitorException?> RenewIfDueAsync(CancellationToken cancellationToken)
    {
        if (!identity.IsRenewalDue)
        {
            return null;
        }

        try
        {
            long before = identity.ExpiresUnixMs;
            bool wasCurrent = identity.IsIssuedByCurrentCa;
            await renew(cancellationToken).ConfigureAwait(false);
            if (identity.ExpiresUnixMs != before || !wasCurrent)
            {
                ControlPlaneLog.CertificateRenewed(logger, identity.Certificate.NotAfter, identity.Certificate.Issuer);
            }

            return null;
        }
        catch (MonitorException e)
        {
            if (_failureLogThrottle.ShouldLog(identity.Time))
            {
                ControlPlaneLog.CertificateRenewalFailed(logger, e.Message);
            }

            return e;
        }
    }

    /// <summary>Renews the certificate as needed until canceled.</summary>
    public async Task RunAsync(CancellationToken stop)
    {
        var changes = Channel.CreateBounded<bool>(
            new BoundedChannelOptions(1) { FullMode = BoundedChannelFullMode.DropWrite }
        );
        uint version = identity.TrustedCas.Version;
        void OnChanged()
        {
            if (identity.SaveError is { } reason)
            {
                ControlPlaneLog.CertificateNotSaved(logger, reason);
            }

            // A renewal also raises this event. Ignore it, or a CA that is itself about to expire would trigger
            // renewals in a tight loop.
            if (Interlocked.Exchange(ref version, identity.TrustedCas.Version) != identity.TrustedCas.Version)
            {
                changes.Writer.TryWrite(true);
            }
        }

        identity.Changed += OnChanged;
        try
        {
            for (TimeSpan retry = MinDelay; ; )
            {
                bool hasFailed = await RenewIfDueAsync(stop).ConfigureAwait(false) is not null;
                TimeSpan delayLimit = identity.IsExpired ? MaxDelayWhenExpired : MaxDelay;
                retry =
                    !hasFailed ? MinDelay
                    : retry * 2 < delayLimit ? retry * 2
                    : delayLimit;
                if (
                    await WaitForCaChangeAsync(
                            changes.Reader,
                            hasFailed ? retry * (0.5 + Random.Shared.NextDouble()) : MaxDelay,
                            stop
                        )
                        .ConfigureAwait(false)
                )
                {
                    retry = MinDelay;
                }
            }
        }
        catch (OperationCanceledException) when (stop.IsCancellationRequested)
        {
            // The process is shutting down.
        }
        finally
        {
            identity.Changed -= OnChanged;
        }
    }

    /// <returns>Whether the trusted CAs changed before the delay elapsed.</returns>
    private async Task<bool> WaitForCaChangeAsync(ChannelReader<bool> changes, TimeSpan delay, CancellationToken stop)
    {
        using TimeoutSource timeout = new(delay, identity.Time, stop);
        try
        {
            return await changes.ReadAsync(timeout.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!stop.IsCancellationRequested)
        {
            return false;
        }
    }
}
