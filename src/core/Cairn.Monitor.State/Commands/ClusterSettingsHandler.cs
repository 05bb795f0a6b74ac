using System.Text.RegularExpressions;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Keys;

namespace Cairn.Monitor.State.Commands;

/// <summary>Handles the commands for flags, full ratios, the blocklist and muted health checks.</summary>
internal static partial class ClusterSettingsHandler
{
    private const long DefaultBlocklistMs = 3_600_000;
    private const int MaxHealthCodeLength = 64;
    private const int MaxBlocklistEntries = 20_000;

    /// <summary>The longest time to live of a blocklist entry or a mute: 100 years.</summary>
    private const ulong MaxDurationMs = 36_525 * 86_400_000UL;

    /// <summary>Sets and then clears cluster flags. Nothing is changed if any name is unknown.</summary>
    public static ChangeResult ChangeFlags(Draft draft, ChangeFlags command)
    {
        foreach (string name in command.Set.Concat(command.Unset))
        {
            if (OsdMapFlagNames.Find(name) is null)
            {
                return ChangeResult.Invalid($"unknown flag '{name}'; valid flags: {OsdMapFlagNames.List}");
            }
        }

        OsdMapFlags flagsToSet = CombineFlags(command.Set);
        OsdMapFlags flagsToClear = CombineFlags(command.Unset);
        OsdMapFlags flags = (draft.Map.Flags | flagsToSet) & ~flagsToClear;
        draft.Map = draft.Map with { Flags = flags };

        string message = flags == OsdMapFlags.None ? "no flags are set" : $"flags set: {OsdMapFlagNames.Format(flags)}";
        return ChangeResult.Ok(message);
    }

    /// <summary>Combines the flags with the given names, which the caller has validated.</summary>
    private static OsdMapFlags CombineFlags(IEnumerable<string> names)
    {
        OsdMapFlags flags = OsdMapFlags.None;
        foreach (string name in names)
        {
            flags |= OsdMapFlagNames.Find(name)!.Value;
        }

        return flags;
    }

    public static ChangeResult SetFullRatios(Draft draft, SetFullRatios command)
    {
        double nearfull = command.HasNearfull ? command.Nearfull : draft.Map.NearfullRatio;
        double backfillfull = command.HasBackfillfull ? command.Backfillfull : draft.Map.BackfillfullRatio;
        double full = command.HasFull ? command.Full : draft.Map.FullRatio;

        bool areValid = 0 < nearfull && nearfull <= backfillfull && backfillfull <= full && full <= 1;
        if (!areValid)
        {
            return ChangeResult.Invalid("invalid ratios: they must satisfy 0 < nearfull <= backfillfull <= full <= 1");
        }

        draft.Map = draft.Map with { NearfullRatio = nearfull, BackfillfullRatio = backfillfull, FullRatio = full };
        return ChangeResult.Ok("updated the full ratios");
    }

    /// <summary>
    /// Blocklists a client for the given duration, or for the default one if that is 0. Cutting off an open volume
    /// needs a confirmation, except in release 0.1.
    /// </summary>
    public static ChangeResult AddToBlocklist(Draft draft, BlocklistAdd command)
    {
        // OSDs match the name exactly, so any other form would silently block nothing. A caller that is fencing a
        // client must get an error instead.
        if (!BlocklistEntryPattern().IsMatch(command.Entity))
        {
            return ChangeResult.Invalid(
                ErrorCode.InvalidName,
                $"invalid client name '{command.Entity}': "
                    + "expected client.NAME, or client.NAME:NUMBER for a single instance"
            );
        }

        ChangeResult? refusal = CheckDuration(command.DurationMs) ?? CheckBlocklistCapacity(draft, command.Entity);
        if (!command.Confirm && draft.FeatureLevel >= FeatureLevel.Release02)
        {
            refusal ??= OpenVolumeGuard.CheckBlocklistEntry(draft, command.Entity);
        }

        if (refusal is not null)
        {
            return refusal;
        }

        long durationMs = command.DurationMs == 0 ? DefaultBlocklistMs : (long)command.DurationMs;
        long untilMs = draft.ClockMs + durationMs;
        draft.Map = draft.Map with { Blocklist = draft.Map.Blocklist.SetItem(command.Entity, untilMs) };
        return ChangeResult.Ok($"added {command.Entity} to the blocklist");
    }

    public static ChangeResult RemoveFromBlocklist(Draft draft, BlocklistRemove command)
    {
        if (!draft.Map.Blocklist.ContainsKey(command.Entity))
        {
            return ChangeResult.NotFound(ErrorCode.NotFound, $"{command.Entity} is not blocklisted");
        }

        draft.Map = draft.Map with { Blocklist = draft.Map.Blocklist.Remove(command.Entity) };
        return ChangeResult.Ok($"removed {command.Entity} from the blocklist");
    }

    public static ChangeResult MuteHealthCheck(Draft draft, Maps.Commands.HealthMute command)
    {
        if (command.Code.Length is 0 or > MaxHealthCodeLength)
        {
            return ChangeResult.Invalid("specify the health check to mute, such as OSD_DOWN");
        }

        ChangeResult? refusal = CheckDuration(command.DurationMs);
        if (refusal is not null)
        {
            return refusal;
        }

        long untilMs = command.DurationMs == 0 ? 0 : draft.ClockMs + (long)command.DurationMs;
        draft.Mutes = draft.Mutes.SetItem(command.Code, new State.HealthMute(untilMs, command.Sticky));
        return ChangeResult.Ok($"muted {command.Code}");
    }

    public static ChangeResult UnmuteHealthCheck(Draft draft, HealthUnmute command)
    {
        if (!draft.Mutes.ContainsKey(command.Code))
        {
            return ChangeResult.NotFound(ErrorCode.NotFound, $"{command.Code} is not muted");
        }

        draft.Mutes = draft.Mutes.Remove(command.Code);
        return ChangeResult.Ok($"unmuted {command.Code}");
    }

    private static ChangeResult? CheckBlocklistCapacity(Draft draft, string entity)
    {
        bool hasRoom = draft.Map.Blocklist.Count < MaxBlocklistEntries || draft.Map.Blocklist.ContainsKey(entity);
        if (hasRoom || draft.IsFromRelease01)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.LimitExceeded,
            $"the blocklist has reached its limit of {MaxBlocklistEntries} entries; "
                + "remove some with 'cairn osd blocklist rm'"
        );
    }

    private static ChangeResult? CheckDuration(ulong durationMs) =>
        durationMs > MaxDurationMs ? ChangeResult.Invalid("the time to live must be at most 100 years") : null;

    [GeneratedRegex("^client\\.[A-Za-z0-9_-]{1,64}(:[0-9]{1,20})?\\z")]
    private static partial Regex BlocklistEntryPattern();
}
