using Cairn.Messaging.Configuration;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Hosting;
using Cairn.Messaging.Wire;
using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Commands;

/// <summary>The options that the monitors keep for this OSD, and all others by which it goes.</summary>
internal sealed class OptionsInForce(CairnConfig local, MonitorSession monitors, ILogger logger)
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(500);

    private volatile ConfigInForce _options = new(local);
    private ulong _digest;

    public ConfigInForce Options => _options;

    /// <summary>
    /// Waits for monitors with a quorum: without one the OSD could not boot either. Those that don't know this OSD may have been given an
    /// older copy of their data: the right ones will be back.
    /// </summary>
    /// <exception cref="ConfigException">An option is unknown to this version.</exception>
    public async Task StartAsync(CancellationToken stopping)
    {
        var reminder = new Reminder();
        while (true)
        {
            try
            {
                GetConfigReply reply = await AskAsync(stopping);
                _options = _options.StartedWith(Pairs(reply));
                _digest = reply.Digest;
                return;
            }
            catch (MonitorException e) when (e.Status is StatusCode.Unavailable or StatusCode.PermissionDenied)
            {
                if (reminder.IsDue())
                {
                    logger.WaitingForMonitors(e.Message);
                }

                await Task.Delay(RetryDelay, stopping);
            }
        }
    }

    /// <summary>Takes over what has changed.</summary>
    /// <param name="digest">As the monitors told it with the answer to a report; 0: they are of an older program.</param>
    /// <returns>Whether anything did.</returns>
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
            logger.OptionsTaken(string.Join(", ", reply.Options.Select(static o => $"{o.Name} = {o.Value}")));
            return true;
        }
        catch (MonitorException e)
        {
            logger.ReportFailed(e.Message); // The next report tells again that there is something new.
            return false;
        }
        catch (ConfigException e)
        {
            // They are checked before the monitors take them: these come from another version.
            logger.OptionsIgnored(e.Message);
            return false;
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
