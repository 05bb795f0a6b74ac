using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// Handles the commands for the central configuration. The option name and value are validated earlier, because the
/// option table belongs to the daemons.
/// </summary>
internal static class ConfigHandler
{
    /// <summary>Enough for ten options for each of 10,000 OSDs.</summary>
    private const int MaxBytes = 4 << 20;

    public static ChangeResult Set(Draft draft, ConfigSet command)
    {
        if (command.Section.Length == 0 || command.Name.Length == 0)
        {
            return ChangeResult.Invalid("specify a section (such as 'osd' or 'osd.3') and an option name");
        }

        ConfigKey key = new(command.Section, command.Name);
        ImmutableSortedDictionary<ConfigKey, string> config = draft.Config.SetItem(key, command.Value);
        long bytes = CountBytes(config);
        if (!draft.IsFromRelease01 && bytes > MaxBytes && bytes > CountBytes(draft.Config))
        {
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"the central configuration has reached its limit of {MaxBytes >> 20} MiB; "
                    + "remove options with 'cairn config rm'"
            );
        }

        draft.Config = config;
        AddEvent(draft, $"{command.Section}: {command.Name} = {UrlSecrets.Mask(command.Value)}");
        return ChangeResult.Ok($"set {command.Name} for {command.Section}");
    }

    public static ChangeResult Remove(Draft draft, ConfigRemove command)
    {
        ConfigKey key = new(command.Section, command.Name);
        if (!draft.Config.ContainsKey(key))
        {
            return ChangeResult.NotFound(ErrorCode.NotFound, $"{command.Name} is not set for {command.Section}");
        }

        draft.Config = draft.Config.Remove(key);
        AddEvent(draft, $"{command.Section}: {command.Name} removed");
        return ChangeResult.Ok($"removed {command.Name} for {command.Section}");
    }

    private static long CountBytes(ImmutableSortedDictionary<ConfigKey, string> config) =>
        config.Sum(static entry => (long)entry.Key.Section.Length + entry.Key.Name.Length + entry.Value.Length);

    private static void AddEvent(Draft draft, string message)
    {
        StateEvent change = new(StateEventKind.Config, HealthSeverity.HealthOk, message, Epoch.None, OsdId.NoPrimary)
        {
            UnixMs = draft.StampUnixMs,
        };
        draft.Events.Add(change);
    }
}
