using Cairn.Admin.Status;
using Cairn.Maps.Stats;
using Cairn.Web.Actions;

namespace Cairn.Web.Queries;

/// <summary>The action that carries out a remedy, with the arguments that are already known.</summary>
/// <param name="IsPrimary">Whether it is the safest remedy of its check, and loses no data.</param>
internal sealed record Fix(string Action, string Label, IReadOnlyDictionary<string, string> Arguments, bool IsPrimary)
{
    /// <summary>Returns a fix for each remedy that begins with its only command, if the console has that.</summary>
    public static IReadOnlyList<Fix> ListFor(FailedHealthCheck check) =>
        [.. check.Remedies.Select(static (remedy, index) => Create(remedy.Source, index)).OfType<Fix>()];

    private static Fix? Create(Remedy remedy, int rank)
    {
        RemedyCommand? command = remedy.Steps[0].Command;
        if (command is null || remedy.Steps.Skip(1).Any(static step => step.Command is not null))
        {
            return null;
        }

        ConsoleAction? action = ActionCatalog.All.FirstOrDefault(action => action.Command == command.Name);
        if (action is null)
        {
            return null;
        }

        Dictionary<string, string> arguments = [];
        if (!TryFillValues(action, command, arguments) || !TryFillOptions(action, command, arguments))
        {
            return null;
        }

        bool losesData = remedy.Risk == RemedyRisk.LosesData;
        string label = losesData ? $"{remedy.Title} (loses data)" : remedy.Title;
        return new Fix(action.Id, label, arguments, IsPrimary: rank == 0 && !losesData);
    }

    /// <summary>Assigns the positional arguments to their fields. The user fills in the placeholders.</summary>
    private static bool TryFillValues(ConsoleAction action, RemedyCommand command, Dictionary<string, string> arguments)
    {
        Queue<RemedyArgument> values = new(command.Arguments.Where(static argument => argument.Option.Length == 0));
        foreach (ActionField field in action.Fields.Where(static field => field.Syntax[0] != '-'))
        {
            if (field.Kind == FieldKind.List)
            {
                arguments[field.Key] = string.Join(' ', values.Select(static value => value.Value));
                return true;
            }

            if (values.TryDequeue(out RemedyArgument? value) && !value.IsPlaceholder)
            {
                arguments[field.Key] = value.Value;
            }
        }

        return values.Count == 0;
    }

    private static bool TryFillOptions(
        ConsoleAction action,
        RemedyCommand command,
        Dictionary<string, string> arguments
    )
    {
        foreach (RemedyArgument option in command.Arguments.Where(static argument => argument.Option.Length > 0))
        {
            if (action.FixedOptions.Contains(option.Option))
            {
                continue;
            }

            ActionField? field = action.Fields.FirstOrDefault(field => field.Syntax == option.Option);
            if (field is null)
            {
                return false;
            }

            if (!option.IsPlaceholder)
            {
                arguments[field.Key] = field.Kind == FieldKind.Flag ? "true" : option.Value;
            }
        }

        return true;
    }
}
