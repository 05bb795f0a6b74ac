using Cairn.Common;
using Cairn.Configuration;
using Cairn.Messaging.Wire;

namespace Cairn.Hosting.Options;

/// <summary>
/// The effective configuration of a running daemon. Changes to the central configuration take effect immediately,
/// except for options that require a restart, such as the daemon's addresses and disks, which keep their startup
/// values.
/// </summary>
public sealed class EffectiveConfig
{
    private readonly CairnConfig _local;

    /// <summary>The central options that require a restart, with the values that they had at startup.</summary>
    private readonly KeyValuePair<string, string>[] _startupValues;

    /// <param name="local">The options from the file, the environment and the command line.</param>
    public EffectiveConfig(CairnConfig local)
        : this(local, [], []) { }

    private EffectiveConfig(
        CairnConfig local,
        KeyValuePair<string, string>[] central,
        KeyValuePair<string, string>[] startupValues
    )
    {
        _local = local;
        _startupValues = startupValues;
        UnknownOptions = [.. central.Select(static o => o.Key).Where(static name => KnownOptions.Find(name) is null)];

        KeyValuePair<string, string>[] known = [.. central.Where(o => !UnknownOptions.Contains(o.Key))];
        IEnumerable<KeyValuePair<string, string>> runtimeValues = known.Where(static o => !RequiresRestart(o));
        Config = local.WithCentralOptions(startupValues.Concat(runtimeValues));
        AfterRestart = local.WithCentralOptions(known);
    }

    /// <summary>The configuration that is in effect now.</summary>
    public CairnConfig Config { get; }

    /// <summary>The configuration that would be in effect after a restart.</summary>
    public CairnConfig AfterRestart { get; }

    /// <summary>
    /// The central options that only a newer release recognizes. They are ignored so that the other options still apply
    /// during an upgrade.
    /// </summary>
    public IReadOnlyList<string> UnknownOptions { get; }

    /// <summary>Applies the central configuration at startup, when every option takes effect.</summary>
    /// <exception cref="ConfigException">A value is not valid in this release.</exception>
    public EffectiveConfig WithStartupOptions(IEnumerable<KeyValuePair<string, string>> central)
    {
        KeyValuePair<string, string>[] all = [.. central];
        return new EffectiveConfig(_local, all, [.. all.Where(RequiresRestart)]);
    }

    /// <summary>Applies changed central options to a running daemon.</summary>
    /// <inheritdoc cref="WithStartupOptions"/>
    public EffectiveConfig WithUpdatedOptions(IEnumerable<KeyValuePair<string, string>> central) =>
        new(_local, [.. central], _startupValues);

    /// <summary>
    /// Lists the options with their current values, their origins, and the values that await a restart.
    /// </summary>
    /// <param name="all">Whether to include options that have their default value.</param>
    public ShowConfigReply Describe(bool all)
    {
        ShowConfigReply reply = new();
        foreach (ConfigOption option in KnownOptions.All)
        {
            if (all || Config.IsSet(option.Name) || AfterRestart.IsSet(option.Name))
            {
                reply.Options.Add(DescribeOption(option));
            }
        }

        return reply;
    }

    private ShowConfigReply.Types.Option DescribeOption(ConfigOption option)
    {
        string value = GetValueText(Config, option);
        string valueAfterRestart = GetValueText(AfterRestart, option);
        return new ShowConfigReply.Types.Option
        {
            Name = option.Name,
            Value = UrlSecrets.Mask(value),
            Origin = Config.GetOrigin(option.Name),
            PendingValue = valueAfterRestart == value ? "" : UrlSecrets.Mask(valueAfterRestart),
        };
    }

    private static string GetValueText(CairnConfig config, ConfigOption option)
    {
        bool hasValue = config.IsSet(option.Name) || option.Default is not null;
        return hasValue ? config.GetText(option.Name) : "";
    }

    private static bool RequiresRestart(KeyValuePair<string, string> option) =>
        KnownOptions.Find(option.Key) is { RequiresRestart: true };
}
