using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Commands;

/// <summary>
/// Tracks the OSD's effective configuration: the monitors' central configuration merged with the local one.
/// </summary>
internal sealed class OsdConfigTracker(CairnConfig local, MonitorSession monitors, ILogger logger)
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan WaitNoticeDelay = TimeSpan.FromSeconds(5);

    private volatile EffectiveConfig _options = new(local);
    private ulong _digest;

    public EffectiveConfig Options => _options;

    /// <summary>Called while the start has to wait for the monitors.</summary>
    public Action OnWaiting { get; init; } = static () => { };

    /// <summary>
    /// Fetches the central configuration at startup. It waits for a monitor quorum, without which the OSD could not
    /// boot anyway. It also keeps waiting if the monitors do not know this OSD: they may have been restored from an old
    /// backup, and the correct monitors may return.
    /// </summary>
    /// <exception cref="ConfigException">An option has a value that this release does not accept.</exception>
    public async Task StartAsync(CancellationToken stopping)
    {
        var logThrottle = new LogThrottle();
        while (true)
        {
            try
            {
                GetConfigReply reply = await FetchAtStartupAsync(stopping);
                _options = _options.WithStartupOptions(ToKeyValuePairs(reply));
                _digest = reply.Digest;
                WarnAboutOptions();
                return;
            }
            catch (MonitorException e) when (e.Status is StatusCode.Unavailable or StatusCode.PermissionDenied)
            {
                if (logThrottle.ShouldLog(monitors.Time))
                {
                    ReportWaiting(e.Message);
                }

                await Task.Delay(RetryDelay, monitors.Time, stopping);
            }
        }
    }

    /// <summary>Fetches and applies the options if they have changed.</summary>
    /// <param name="digest">The digest from the monitors' reply to a report, or 0 if the reply has none.</param>
    /// <returns>Whether anything has changed.</returns>
    public async Task<bool> RefreshAsync(ulong digest, CancellationToken stopping)
    {
        if (digest == 0 || digest == _digest)
        {
            return false;
        }

        try
        {
            GetConfigReply reply = await FetchAsync(stopping);
            _digest = reply.Digest;
            _options = _options.WithUpdatedOptions(ToKeyValuePairs(reply));
            WarnAboutOptions();

            IEnumerable<string> settings = reply.Options.Select(static o => $"{o.Name} = {UrlSecrets.Mask(o.Value)}");
            logger.OptionsApplied(string.Join(", ", settings));
            return true;
        }
        catch (MonitorException e)
        {
            // The reply to the next report announces the change again, so the fetch will be repeated.
            logger.ReportFailed(e.Message);
            return false;
        }
        catch (ConfigException e)
        {
            // The monitors validate options before accepting them, so these must come from a different release.
            logger.OptionsIgnored(e.Message);
            return false;
        }
    }

    /// <summary>Fetches the central configuration, and reports that the OSD is waiting if that takes long.</summary>
    private async Task<GetConfigReply> FetchAtStartupAsync(CancellationToken stopping)
    {
        Task<GetConfigReply> fetch = FetchAsync(stopping);
        Task noticeDelay = Task.Delay(WaitNoticeDelay, monitors.Time, CancellationToken.None);
        Task first = await Task.WhenAny(fetch, noticeDelay);
        if (first != fetch)
        {
            ReportWaiting("no monitor in quorum has responded yet");
        }

        return await fetch;
    }

    private void ReportWaiting(string reason)
    {
        logger.WaitingForMonitors(reason);
        OnWaiting();
    }

    private void WarnAboutOptions()
    {
        foreach (string name in _options.UnknownOptions)
        {
            logger.OptionUnknown(name);
        }
    }

    private Task<GetConfigReply> FetchAsync(CancellationToken stopping)
    {
        var request = new GetConfigRequest { Entity = local.Entity.ToString() };
        return monitors.CallAsync((client, options) => client.GetConfigAsync(request, options), stopping);
    }

    private static IEnumerable<KeyValuePair<string, string>> ToKeyValuePairs(GetConfigReply reply) =>
        reply.Options.Select(static o => KeyValuePair.Create(o.Name, o.Value));
}
