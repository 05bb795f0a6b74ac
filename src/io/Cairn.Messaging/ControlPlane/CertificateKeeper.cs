using System.Threading.Channels;
using Cairn.Security;
using Microsoft.Extensions.Logging;

namespace Cairn.Messaging.ControlPlane;

/// <summary>Renews a program's certificate when it expires soon, has expired, or comes from a CA that is being retired.</summary>
/// <param name="renew">Renews it, or throws <see cref="MonitorException"/>.</param>
public sealed class CertificateKeeper(EntityIdentity identity, Func<CancellationToken, Task> renew, ILogger logger)
{
    private static readonly TimeSpan PauseMin = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan PauseMax = TimeSpan.FromHours(1);

    /// <summary>A program with an expired certificate can do nothing else, and the monitors may just be starting.</summary>
    private static readonly TimeSpan PauseMaxWhenEnded = TimeSpan.FromSeconds(2);

    private readonly Reminder _failing = new();

    /// <summary>Renews the certificate if that is due.</summary>
    /// <returns>The reason for a failure. It is null if the certificate was renewed, or was not due.</returns>
    public async Task<MonitorException?> TryRenewAsync(CancellationToken cancellationToken)
    {
        if (!identity.IsRenewalDue)
        {
            return null;
        }

        try
        {
            long before = identity.EndsUnixMs;
            bool wasCurrent = identity.IsOfCurrentAuthority;
            await renew(cancellationToken).ConfigureAwait(false);
            if (identity.EndsUnixMs != before || !wasCurrent)
            {
                ControlPlaneLog.CertificateRenewed(logger, identity.Certificate.NotAfter, identity.Certificate.Issuer);
            }

            return null;
        }
        catch (MonitorException e)
        {
            if (_failing.IsDue(identity.Time))
            {
                ControlPlaneLog.CertificateNotRenewed(logger, e.Message);
            }

            return e;
        }
    }

    /// <summary>Keeps renewing the certificate until it is told to stop.</summary>
    public async Task RunAsync(CancellationToken stop)
    {
        var changes = Channel.CreateBounded<bool>(new BoundedChannelOptions(1) { FullMode = BoundedChannelFullMode.DropWrite });
        uint version = identity.Authorities.Version;
        void OnChanged()
        {
            if (identity.WhyNotKept is { } why)
            {
                ControlPlaneLog.CertificateNotKept(logger, why);
            }

            // A renewal counts as a change too. If the CA itself expires soon, the next renewal would be due at once.
            if (Interlocked.Exchange(ref version, identity.Authorities.Version) != identity.Authorities.Version)
            {
                changes.Writer.TryWrite(true);
            }
        }

        identity.Changed += OnChanged;
        try
        {
            for (TimeSpan retry = PauseMin; ;)
            {
                bool hasFailed = await TryRenewAsync(stop).ConfigureAwait(false) is not null;
                TimeSpan longest = identity.HasEnded ? PauseMaxWhenEnded : PauseMax;
                retry = !hasFailed ? PauseMin : retry * 2 < longest ? retry * 2 : longest;
                if (await WaitAsync(changes.Reader, hasFailed ? retry * (0.5 + Random.Shared.NextDouble()) : PauseMax, stop)
                    .ConfigureAwait(false))
                {
                    retry = PauseMin;
                }
            }
        }
        catch (OperationCanceledException) when (stop.IsCancellationRequested)
        {
            // The program ends.
        }
        finally
        {
            identity.Changed -= OnChanged;
        }
    }

    /// <returns>Whether the CAs have changed before the time was over.</returns>
    private async Task<bool> WaitAsync(ChannelReader<bool> changes, TimeSpan pause, CancellationToken stop)
    {
        using TimeoutSource over = new(pause, identity.Time, stop);
        try
        {
            return await changes.ReadAsync(over.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!stop.IsCancellationRequested)
        {
            return false;
        }
    }
}
