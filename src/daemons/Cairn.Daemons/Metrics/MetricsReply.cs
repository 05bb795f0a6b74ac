using System.Text;
using Cairn.Metrics;
using Microsoft.AspNetCore.Http;

namespace Cairn.Daemons.Metrics;

/// <summary>The response to a metrics request.</summary>
public sealed record MetricsReply(int Status, string ContentType, byte[] Body)
{
    public static MetricsReply FromPages(params IEnumerable<MetricPage> pages) =>
        new(StatusCodes.Status200OK, PrometheusText.ContentType, Encoding.UTF8.GetBytes(PrometheusText.Format(pages)));

    /// <param name="message">A one-sentence explanation.</param>
    public static MetricsReply FromError(int status, string message) =>
        new(status, "text/plain; charset=utf-8", Encoding.UTF8.GetBytes($"{message}\n"));
}
