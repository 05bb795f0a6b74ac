using Cairn.Configuration;
using Cairn.Messaging.Wire;

namespace Cairn.Hosting.Options;

/// <summary>
/// The options in force in a running daemon. Central options take effect as they change. The exceptions are those that need a restart, such
/// as the daemon's addresses and disks: they keep their values from the start.
/// </summary>
public sealed class ConfigInForce
{
    private readonly CairnConfig _local;
    private readonly KeyValuePair<string, string>[] _fixed;

    /// <param name="local">The options from the file, the environment and the command line.</param>
    public ConfigInForce(CairnConfig local)
        : this(local, [], [])
    {
    }

    private ConfigInForce(CairnConfig local, KeyValuePair<string, string>[] central, KeyValuePair<string, string>[] fixedOnes)
    {
        _local = local;
        _fixed = fixedOnes;
        Unknown = [.. central.Select(static o => o.Key).Where(static name => KnownOptions.Find(name) is null)];
        central = [.. central.Where(o => !Unknown.Contains(o.Key))];
        Config = local.WithCentral(fixedOnes.Concat(central.Where(static o => !TakesRestart(o))));
        AfterRestart = local.WithCentral(central);
    }

    public CairnConfig Config { get; }

    /// <summary>What would hold if the daemon was started again.</summary>
    public CairnConfig AfterRestart { get; }

    /// <summary>
    /// The central options that only a newer version knows. They are left out, so that in the middle of an upgrade the others hold.
    /// </summary>
    public IReadOnlyList<string> Unknown { get; }

    /// <summary>Applies the central options at startup, when all of them take effect.</summary>
    /// <exception cref="ConfigException">A value is none that this version takes.</exception>
    public ConfigInForce StartedWith(IEnumerable<KeyValuePair<string, string>> central)
    {
        KeyValuePair<string, string>[] all = [.. central];
        return new ConfigInForce(_local, all, [.. all.Where(TakesRestart)]);
    }

    /// <summary>Applies changed central options to a running daemon.</summary>
    /// <inheritdoc cref="StartedWith"/>
    public ConfigInForce With(IEnumerable<KeyValuePair<string, string>> central) => new(_local, [.. central], _fixed);

    /// <param name="all">Include the options that are at their defaults.</param>
    public ShowConfigReply Describe(bool all)
    {
        ShowConfigReply reply = new();
        foreach (ConfigOption option in KnownOptions.All.Where(o => all || Config.IsSet(o.Name) || AfterRestart.IsSet(o.Name)))
        {
            string value = TextOf(Config, option);
            string next = TextOf(AfterRestart, option);
            reply.Options.Add(new ShowConfigReply.Types.Option
            {
                Name = option.Name, Value = value, Origin = Config.OriginOf(option.Name), Next = next == value ? "" : next,
            });
        }

        return reply;
    }

    private static string TextOf(CairnConfig config, ConfigOption option) =>
        config.IsSet(option.Name) || option.Default is not null ? config.GetText(option.Name) : "";

    private static bool TakesRestart(KeyValuePair<string, string> option) => KnownOptions.Find(option.Key) is { TakesRestart: true };
}
