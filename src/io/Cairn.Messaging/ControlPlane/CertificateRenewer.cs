using System.Threading.Channels;
using Cairn.Security;
using Microsoft.Extensions.Logging;

namespace Cairn.Messaging.ControlPlane;

/// <summary>
/// Renews the process's certificate when it is about to expire or has expired, and when a CA rotation requires that.
/// </summary>
/// <param name="renew">Renews the certificate, or throws <see cref="MonitorException"/>.</param>
public sealed class CertificateRenewer(EntityIdentity identity, Func<CancellationToken, Task> renew, ILogger logger)
{
    private static readonly TimeSpan MinDelay = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan MaxDelay = TimeSpan.FromHours(1);

    /// <summary>
    /// This limit is short, because a process with an expired certificate can do nothing else, and the monitors may
    /// just be starting.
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
            long previousExpiry = identity.ExpiresUnixMs;
            bool wasFromCurrentCa = identity.IsIssuedByCurrentCa;
            await renew(cancellationToken).ConfigureAwait(false);

            // The renewal has updated the identity in place. It is logged only if it changed the expiry or replaced a
            // certificate from an old CA. It may do neither, because a certificate cannot outlive its CA.
            bool hasChanged = identity.ExpiresUnixMs != previousExpiry || !wasFromCurrentCa;
            if (hasChanged)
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
        // The channel is a signal that wakes the renewal loop when the trusted CAs have changed.
        BoundedChannelOptions options = new(capacity: 1) { FullMode = BoundedChannelFullMode.DropWrite };
        Channel<bool> caChanges = Channel.CreateBounded<bool>(options);
        uint lastSeenCaVersion = identity.TrustedCas.Version;

        identity.Changed += OnIdentityChanged;
        try
        {
            await RenewRepeatedlyAsync(caChanges.Reader, stop).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (stop.IsCancellationRequested)
        {
            // The process is shutting down.
        }
        finally
        {
            identity.Changed -= OnIdentityChanged;
        }

        void OnIdentityChanged()
        {
            LogIfCertificateWasNotSaved();
            SignalIfCasChanged(ref lastSeenCaVersion, caChanges.Writer);
        }
    }

    private void LogIfCertificateWasNotSaved()
    {
        string? saveError = identity.SaveError;
        if (saveError is not null)
        {
            ControlPlaneLog.CertificateNotSaved(logger, saveError);
        }
    }

    /// <summary>
    /// Wakes the renewal loop if the list of trusted CAs has a new version. A renewal alone must not wake it, or a CA
    /// that is itself about to expire would trigger renewals in a tight loop.
    /// </summary>
    private void SignalIfCasChanged(ref uint lastSeenCaVersion, ChannelWriter<bool> caChanges)
    {
        uint previousVersion = Interlocked.Exchange(ref lastSeenCaVersion, identity.TrustedCas.Version);
        if (previousVersion != identity.TrustedCas.Version)
        {
            caChanges.TryWrite(true);
        }
    }

    /// <summary>
    /// Checks whether renewal is due periodically, and whenever the trusted CAs change. A failed renewal is retried
    /// with exponential backoff.
    /// </summary>
    private async Task RenewRepeatedlyAsync(ChannelReader<bool> caChanges, CancellationToken stop)
    {
        TimeSpan backoff = MinDelay;
        while (true)
        {
            MonitorException? failure = await RenewIfDueAsync(stop).ConfigureAwait(false);

            TimeSpan delay;
            if (failure is null)
            {
                backoff = MinDelay;
                delay = MaxDelay;
            }
            else
            {
                backoff = GetNextBackoff(backoff);
                double jitter = 0.5 + Random.Shared.NextDouble();
                delay = backoff * jitter;
            }

            bool hasCaChanged = await WaitForCaChangeAsync(caChanges, delay, stop).ConfigureAwait(false);
            if (hasCaChanged)
            {
                backoff = MinDelay;
            }
        }
    }

    private TimeSpan GetNextBackoff(TimeSpan backoff)
    {
        TimeSpan limit = identity.IsExpired ? MaxDelayWhenExpired : MaxDelay;
        TimeSpan doubled = backoff * 2;
        return doubled < limit ? doubled : limit;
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
