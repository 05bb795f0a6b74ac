using System.Collections.Immutable;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Hosting.Options;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.State;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// This monitor's settings with the current central configuration applied. Its addresses and data directory keep their
/// startup values.
/// </summary>
internal sealed class MonitorSettingsProvider(
    CairnConfig config,
    MonitorSettings initial,
    StateFeed feed,
    ILogger<MonitorSettingsProvider> logger
)
{
    private volatile CachedSettings _cachedSettings = new(
        ImmutableSortedDictionary<ConfigKey, string>.Empty,
        new EffectiveConfig(config),
        initial
    );

    /// <summary>The configuration at startup, without the central options.</summary>
    public CairnConfig Config => config;

    public MonitorSettings Current => Latest.Settings;

    /// <summary>The effective configuration.</summary>
    public EffectiveConfig Options => Latest.Options;

    /// <summary>The cached settings, which are recomputed if the central configuration has changed.</summary>
    private CachedSettings Latest
    {
        get
        {
            CachedSettings cached = _cachedSettings;
            ImmutableSortedDictionary<ConfigKey, string> central = feed.State.Config;
            if (ReferenceEquals(central, cached.Central))
            {
                return cached;
            }

            CachedSettings updated = ApplyCentralConfig(cached, central);
            _cachedSettings = updated;
            return updated;
        }
    }

    /// <summary>
    /// Computes the settings for a new central configuration. If it is invalid, the previous settings stay in effect.
    /// </summary>
    private CachedSettings ApplyCentralConfig(
        CachedSettings previous,
        ImmutableSortedDictionary<ConfigKey, string> central
    )
    {
        try
        {
            IEnumerable<KeyValuePair<string, string>> ownOptions = CentralOptionResolver
                .GetOptionsForEntity(central, config.Entity.ToString())
                .Select(static option => KeyValuePair.Create(option.Key.Name, option.Value));
            EffectiveConfig options = previous.Options.WithUpdatedOptions(ownOptions);

            DaemonLogging.SetMinimumLevel(options.Config);
            foreach (string name in options.UnknownOptions)
            {
                MonitorLog.CentralOptionUnknown(logger, name);
            }

            return new CachedSettings(central, options, MonitorSettings.From(options.Config));
        }
        catch (ConfigException e)
        {
            // Options are validated before they are stored, so these were set by another release. They are
            // cached with the previous settings, so that they are not tried again on every call.
            MonitorLog.CentralOptionsIgnored(logger, e.Message);
            return previous with { Central = central };
        }
    }

    private sealed record CachedSettings(
        ImmutableSortedDictionary<ConfigKey, string> Central,
        EffectiveConfig Options,
        MonitorSettings Settings
    );
}
