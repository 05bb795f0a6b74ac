using System.Globalization;
using System.Text;

namespace Cairn.Metrics;

/// <summary>Formats metrics in the Prometheus text exposition format.</summary>
/// <remarks>Source: Prometheus documentation, "Exposition formats", text format 0.0.4.</remarks>
public static class PrometheusText
{
    public const string ContentType = "text/plain; version=0.0.4; charset=utf-8";

    /// <summary>Formats the pages, omitting families without samples.</summary>
    public static string Format(params IEnumerable<MetricPage> pages)
    {
        StringBuilder text = new();
        foreach (MetricPage page in pages)
        {
            foreach (MetricFamily family in page.Families.Where(static f => f.Samples.Count > 0))
            {
                AppendFamily(text, family, page.CommonLabels);
            }
        }

        return text.ToString();
    }

    private static void AppendFamily(
        StringBuilder text,
        MetricFamily family,
        IReadOnlyList<(string Name, string Value)> commonLabels
    )
    {
        text.Append(CultureInfo.InvariantCulture, $"# HELP {family.Name} {Escape(family.Help)}\n");
        text.Append(CultureInfo.InvariantCulture, $"# TYPE {family.Name} {GetTypeName(family.Kind)}\n");
        foreach (MetricSample sample in family.Samples)
        {
            AppendSample(text, family.Name, sample, commonLabels);
        }
    }

    private static string GetTypeName(MetricKind kind) =>
        kind switch
        {
            MetricKind.Counter => "counter",
            MetricKind.Summary => "summary",
            MetricKind.Histogram => "histogram",
            _ => "gauge",
        };

    /// <summary>Appends one line of the form <c>name{label="value",...} number</c>.</summary>
    private static void AppendSample(
        StringBuilder text,
        string name,
        MetricSample sample,
        IReadOnlyList<(string Name, string Value)> commonLabels
    )
    {
        text.Append(name).Append(sample.Suffix);
        AppendLabels(text, sample, commonLabels);
        text.Append(CultureInfo.InvariantCulture, $" {sample.Value}\n");
    }

    /// <summary>Appends <c>{label="value",...}</c>, or nothing if no label has a value.</summary>
    private static void AppendLabels(
        StringBuilder text,
        MetricSample sample,
        IReadOnlyList<(string Name, string Value)> commonLabels
    )
    {
        // AppendLabel writes the opening brace if the text still ends here, and a comma otherwise.
        int labelsStart = text.Length;
        foreach ((string label, string value) in sample.Labels)
        {
            AppendLabel(text, labelsStart, label, value);
        }

        // A sample's own label takes precedence over a common label of the same name.
        foreach ((string label, string value) in commonLabels)
        {
            if (!Array.Exists(sample.Labels, own => own.Name == label))
            {
                AppendLabel(text, labelsStart, label, value);
            }
        }

        bool hasLabels = text.Length > labelsStart;
        if (hasLabels)
        {
            text.Append('}');
        }
    }

    /// <summary>Appends a label, unless its value is empty. The first label of a sample opens the braces.</summary>
    private static void AppendLabel(StringBuilder text, int labelsStart, string name, string value)
    {
        if (value.Length == 0)
        {
            return;
        }

        char separator = text.Length > labelsStart ? ',' : '{';
        string escaped = Escape(value).Replace("\"", "\\\"", StringComparison.Ordinal);
        text.Append(CultureInfo.InvariantCulture, $"{separator}{name}=\"{escaped}\"");
    }

    private static string Escape(string text) =>
        text.Replace("\\", "\\\\", StringComparison.Ordinal).Replace("\n", "\\n", StringComparison.Ordinal);
}
