namespace Cairn.Maps.Stats;

/// <summary>
/// Renders the remedies of consecutive health checks as numbered lists. One cause often raises several checks, so the
/// steps of a remedy are shown only the first time.
/// </summary>
public sealed class RemedyListFormatter
{
    private readonly Dictionary<Remedy, string> _firstCodes = [];

    /// <summary>Renders one list that stands alone, such as the remedies of an error.</summary>
    public static List<string> Format(IEnumerable<Remedy> remedies) =>
        new RemedyListFormatter().Format(code: "above", remedies);

    public List<string> Format(string code, IEnumerable<Remedy> remedies)
    {
        List<string> lines = [];
        foreach ((int index, Remedy remedy) in remedies.Index())
        {
            string heading = $"{index + 1}. {RemedyFormatter.FormatHeading(remedy)}";
            if (!_firstCodes.TryAdd(remedy, code))
            {
                lines.Add($"{heading} (see {_firstCodes[remedy]})");
                continue;
            }

            lines.Add(heading);
            lines.AddRange(RemedyFormatter.FormatSteps(remedy).Select(static line => $"     {line}"));
        }

        return lines;
    }
}
