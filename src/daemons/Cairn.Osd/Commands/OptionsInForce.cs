using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Hosting.Options;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Commands;

/// <summary>The OSD's options in force: those that the monitors keep for it, combined with the local ones.</summary>
internal sealed class OptionsInForce(CairnConfig local, MonitorSession monitors, ILogger logger)
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(5);

    private volatile ConfigInForce _options = new(local);
    private ulong _digest;

    public ConfigInForce Options => _options;

    /// <summary>
    /// Waits for monitors with a quorum, without which the OSD could not boot anyway. It also keeps waiting if they don't know this OSD:
    /// they may have been restored from an older copy, and the right monitors will be back.
    /// </summary>
    /// <exception cref="ConfigException">A value is none that this version takes.</exception>
    public async Task StartAsync(CancellationToken stopping)
    {
        var reminder = new Reminder();
        while (true)
        {
            try
            {
                Task<GetConfigReply> asked = AskAsync(stopping);
                if (await Task.WhenAny(asked, Task.Delay(Patience, monitors.Time, CancellationToken.None)) != asked)
                {
                    SayWaiting("none with a quorum has answered yet");
                }

                GetConfigReply reply = await asked;
                _options = _options.StartedWith(Pairs(reply));
                _digest = reply.Digest;
                WarnOfUnknown();
                return;
            }
            catch (MonitorException e) when (e.Status is StatusCode.Unavailable or StatusCode.PermissionDenied)
            {
                if (reminder.IsDue(monitors.Time))
                {
                    SayWaiting(e.Message);
                }

                await Task.Delay(RetryDelay, monitors.Time, stopping);
            }
        }

        void SayWaiting(string reason)
        {
            logger.WaitingForMonitors(reason);
            SystemdNotice.SayStarted(); // The host's boot must not wait for a quorum.
        }
    }

    /// <summary>Fetches and applies the options if they have changed.</summary>
    /// <param name="digest">The digest from the monitors' answer to a report. It is 0 if they run an older version.</param>
    /// <returns>Whether anything has changed.</returns>
    public async Task<bool> RefreshAsync(ulong digest, CancellationToken stopping)
    {
        if (digest == 0 || digest == _digest)
        {
            return false;
        }

        try
        {
            GetConfigReply reply = await AskAsync(stopping);
            _digest = reply.Digest;
            _options = _options.With(Pairs(reply));
            WarnOfUnknown();
            logger.OptionsTaken(string.Join(", ", reply.Options.Select(static o => $"{o.Name} = {o.Value}")));
            return true;
        }
        catch (MonitorException e)
        {
            logger.ReportFailed(e.Message); // The answer to the next report announces the change again.
            return false;
        }
        catch (ConfigException e)
        {
            // The monitors validate options before they accept them, so these must come from another version.
            logger.OptionsIgnored(e.Message);
            return false;
        }
    }

    private void WarnOfUnknown()
    {
        foreach (string name in _options.Unknown)
        {
            logger.OptionUnknown(name);
        }
    }

    private Task<GetConfigReply> AskAsync(CancellationToken stopping)
    {
        var request = new GetConfigRequest { Entity = local.Entity.ToString() };
        return monitors.CallAsync((client, options) => client.GetConfigAsync(request, options), stopping);
    }

    private static IEnumerable<KeyValuePair<string, string>> Pairs(GetConfigReply reply) =>
        reply.Options.Select(static o => KeyValuePair.Create(o.Name, o.Value));
}
