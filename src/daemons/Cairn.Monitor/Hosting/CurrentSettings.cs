using System.Collections.Immutable;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Hosting.Options;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.State;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// This monitor's settings, with the current central options applied. Its addresses and data folder stay as they were at the start.
/// </summary>
internal sealed class CurrentSettings(CairnConfig config, MonitorSettings atStart, StateFeed feed, ILogger<CurrentSettings> logger)
{
    private volatile Held _held = new(ImmutableSortedDictionary<ConfigKey, string>.Empty, new ConfigInForce(config), atStart);

    public MonitorSettings Current => Newest.Settings;

    /// <summary>The options themselves.</summary>
    public ConfigInForce Options => Newest.Options;

    private Held Newest
    {
        get
        {
            Held held = _held;
            ImmutableSortedDictionary<ConfigKey, string> central = feed.State.Config;
            if (!ReferenceEquals(central, held.Central))
            {
                _held = held = Read(held, central) ?? held with { Central = central };
            }

            return held;
        }
    }

    private Held? Read(Held before, ImmutableSortedDictionary<ConfigKey, string> central)
    {
        try
        {
            ConfigInForce options = before.Options.With(
                CentralOptions.For(central, config.Entity.ToString()).Select(static o => KeyValuePair.Create(o.Key.Name, o.Value)));
            DaemonHost.SetMinimumLevel(options.Config);
            foreach (string name in options.Unknown)
            {
                MonitorLog.CentralOptionUnknown(logger, name);
            }

            return new Held(central, options, MonitorSettings.From(options.Config));
        }
        catch (ConfigException e)
        {
            // Options are checked before they are taken; these come from another version.
            MonitorLog.CentralOptionsIgnored(logger, e.Message);
            return null;
        }
    }

    private sealed record Held(ImmutableSortedDictionary<ConfigKey, string> Central, ConfigInForce Options, MonitorSettings Settings);
}
