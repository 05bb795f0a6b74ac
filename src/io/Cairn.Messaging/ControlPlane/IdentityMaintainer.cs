using Cairn.Common;
using Cairn.Maps;
using Cairn.Security;
using Microsoft.Extensions.Logging;

namespace Cairn.Messaging.ControlPlane;

/// <summary>
/// Keeps the identity of a <see cref="MonitorSession"/> usable. It renews the certificate, passes the trusted CAs and
/// revocations in each map to the identity, and switches to a new key that an administrator has installed.
/// </summary>
internal sealed class IdentityMaintainer
{
    private static readonly TimeSpan MinKeyReloadInterval = MonitorBackoff.Max;

    private readonly EntityIdentity _identity;
    private readonly MonitorSelector _monitors;
    private readonly CertificateRenewer _renewer;
    private readonly ILogger _logger;
    private volatile bool _hasTriedRenewal;
    private long? _keyReadMs;

    public IdentityMaintainer(EntityIdentity identity, MonitorSelector monitors, ILogger logger)
    {
        _identity = identity;
        _monitors = monitors;
        _renewer = new CertificateRenewer(identity, RenewCertificateAsync, logger);
        _logger = logger;
    }

    /// <summary>
    /// Whether the identity is a monitor's. A monitor renews its own certificate, and applies maps to its identity
    /// before any session receives them.
    /// </summary>
    public bool IsMonitor => _identity.Name.Type == EntityType.Monitor;

    /// <summary>Whether the identity trusts more than one CA, which it does only during a CA rotation.</summary>
    public bool IsInCaRotation => _identity.TrustedCas.All.Count != 1;

    /// <inheritdoc cref="MonitorSession.RenewCertificateAsync"/>
    public Task RenewCertificateAsync(CancellationToken cancellationToken)
    {
        // A renewal keeps the generation, and is saved only if the file has the same one.
        _identity.ReloadGeneration();
        return CertificateClient.RenewAsync(_identity, _monitors.All.Select(static m => m.Address), cancellationToken);
    }

    /// <summary>
    /// Starts to renew the certificate in the background. From now on, calls wait for a renewal only if the certificate
    /// has expired.
    /// </summary>
    /// <returns>A task that completes when the renewals have stopped.</returns>
    public Task StartBackgroundRenewals(CancellationToken stopping)
    {
        _hasTriedRenewal = true;
        if (IsMonitor)
        {
            return Task.CompletedTask;
        }

        return Task.Run(() => _renewer.RunAsync(stopping), CancellationToken.None);
    }

    /// <summary>
    /// Tries once to renew the certificate before the first call, because a short-lived command has no map subscription
    /// to do so. If the certificate has expired, it tries before every call, because no call can succeed without a
    /// valid certificate.
    /// </summary>
    /// <exception cref="MonitorException">The certificate has expired and could not be renewed.</exception>
    public async Task EnsureCertificateAsync(CancellationToken cancellationToken)
    {
        if (_hasTriedRenewal && !_identity.IsExpired)
        {
            return;
        }

        _hasTriedRenewal = true;
        MonitorException? failure = await _renewer.RenewIfDueAsync(cancellationToken).ConfigureAwait(false);
        if (failure is not null && _identity.IsExpired)
        {
            string message = $"{failure.Message}; {_identity.FormatValidityError()}";
            throw new MonitorException(failure.Status, message, failure);
        }
    }

    public void ApplyMap(OsdMap map)
    {
        // A worker has a monitor's certificate, but learns only from its session which daemons have been revoked.
        if (!IsMonitor || _identity.IsBorrowed)
        {
            _identity.ApplyMap(map);
        }
    }

    /// <summary>
    /// Switches to a new key if an administrator has installed one. Only the map subscription calls this method.
    /// </summary>
    /// <returns>Whether the key changed, in which case the channels to the monitors have been reopened.</returns>
    public bool TryReloadKey()
    {
        long nowMs = _identity.Time.GetMonotonicMs();
        if (_keyReadMs is not null && nowMs - _keyReadMs.Value < MinKeyReloadInterval.TotalMilliseconds)
        {
            return false;
        }

        _keyReadMs = nowMs;
        if (!_identity.TryReload())
        {
            return false;
        }

        ControlPlaneLog.KeyReloaded(_logger, _identity.Name);
        _monitors.Reconnect();
        return true;
    }
}
