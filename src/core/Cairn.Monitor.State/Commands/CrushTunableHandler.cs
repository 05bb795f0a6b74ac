using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Crush.Text;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>Handles the commands that set CRUSH tunables, by profile or individually.</summary>
internal static class CrushTunableHandler
{
    // Each try can cost a descent of the tree. No rule needs more, and a mapping must terminate.
    private const int MaxValue = 1000;

    /// <summary>Applies the command's profile, if it names one, and then its individual tunables.</summary>
    public static ChangeResult Set(Draft draft, CrushSetTunables command)
    {
        CrushTunables tunables = draft.Map.Crush.Tunables;
        if (command.Profile.Length > 0)
        {
            CrushTunables? profile = CrushTunables.FindProfile(command.Profile);
            if (profile is null)
            {
                return ChangeResult.NotFound(
                    ErrorCode.NotFound,
                    $"unknown tunables profile '{command.Profile}'; "
                        + "valid profiles: legacy, argonaut, bobtail, firefly, hammer, jewel, optimal, default"
                );
            }

            tunables = profile;
        }

        return SetIndividualTunables(draft, command, tunables);
    }

    /// <summary>Applies the command's individual values on top of the given tunables, and stores the result.</summary>
    private static ChangeResult SetIndividualTunables(Draft draft, CrushSetTunables command, CrushTunables tunables)
    {
        foreach (CrushSetTunables.Types.Tunable tunable in command.Tunables)
        {
            if (tunable.Value is < 0 or > MaxValue)
            {
                return ChangeResult.Invalid($"{tunable.Name} must be between 0 and {MaxValue}, not {tunable.Value}");
            }

            CrushTunables? changed = CrushTunableNames.WithValue(tunables, tunable.Name, tunable.Value);
            if (changed is null)
            {
                string validNames = string.Join(", ", CrushTunableNames.List(tunables).Select(t => t.Name));
                return ChangeResult.NotFound(
                    ErrorCode.OptionUnknown,
                    $"unknown tunable '{tunable.Name}'; valid tunables: {validNames}"
                );
            }

            tunables = changed;
        }

        CrushEditor editor = new(draft.Map.Crush) { Tunables = tunables };
        return CrushEditApplier.Apply(draft, editor, command.Force, "adjusted the CRUSH tunables");
    }
}
