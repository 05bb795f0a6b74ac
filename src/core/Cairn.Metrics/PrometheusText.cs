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
                text.Append("# HELP ").Append(family.Name).Append(' ').Append(Escape(family.Help)).Append('\n');
                text.Append("# TYPE ").Append(family.Name).Append(' ').Append(GetTypeName(family.Kind)).Append('\n');
                foreach (MetricSample sample in family.Samples)
                {
                    AppendSample(text, family.Name, sample, page.CommonLabels);
                }
            }
        }

        return text.ToString();
    }

    private static string GetTypeName(MetricKind kind) =>
        kind switch
        {
            MetricKind.Counter => "counter",
            MetricKind.Summary => "summary",
            MetricKind.Histogram => "histogram",
            _ => "gauge",
        };

    private static void AppendSample(
        StringBuilder text,
        string name,
        MetricSample sample,
        IReadOnlyList<(string Name, string Value)> common
    )
    {
        text.Append(name).Append(sample.Suffix);
        int labelsStart = text.Length;
        foreach ((string label, string value) in sample.Labels)
        {
            AppendLabel(text, labelsStart, label, value);
        }

        foreach ((string label, string value) in common)
        {
            if (!Array.Exists(sample.Labels, own => own.Name == label))
            {
                AppendLabel(text, labelsStart, label, value);
            }
        }

        text.Append(text.Length > labelsStart ? "} " : " ").Append(CultureInfo.InvariantCulture, $"{sample.Value}\n");
    }

    private static void AppendLabel(StringBuilder text, int labelsStart, string name, string value)
    {
        if (value.Length > 0)
        {
            text.Append(text.Length > labelsStart ? ',' : '{').Append(name).Append("=\"");
            text.Append(Escape(value).Replace("\"", "\\\"", StringComparison.Ordinal)).Append('"');
        }
    }

    private static string Escape(string text) =>
        text.Replace("\\", "\\\\", StringComparison.Ordinal).Replace("\n", "\\n", StringComparison.Ordinal);
}
