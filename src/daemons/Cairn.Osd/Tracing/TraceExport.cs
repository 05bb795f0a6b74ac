using System.Diagnostics;
using Cairn.Hosting;
using Cairn.Maps;
using Microsoft.Extensions.Logging;
using OpenTelemetry;
using OpenTelemetry.Exporter;
using OpenTelemetry.Resources;
using OpenTelemetry.Trace;

namespace Cairn.Osd.Tracing;

/// <summary>
/// Sends the OSD's spans to a collector, by OTLP over HTTP. Without an endpoint nothing of OpenTelemetry runs. Spans wait in a bounded
/// queue for a thread of their own, so a slow collector loses spans and holds up no operation.
/// </summary>
internal sealed class TraceExport(OsdId whoami, Guid fsid, ILogger logger) : IDisposable
{
    private const int SendEveryMs = 1000;
    private const int PatienceMs = 2000;
    private const int QueuedMax = 8192;

    private Uri? _endpoint;
    private TracerProvider? _provider;

    /// <summary>Begins, changes or ends the export.</summary>
    public void SendTo(Uri? endpoint)
    {
        if (endpoint == _endpoint)
        {
            return;
        }

        TracerProvider? old = _provider;
        (_endpoint, _provider) = (endpoint, endpoint is null ? null : Start(endpoint));
        if (old is not null)
        {
            _ = Task.Run(old.Dispose); // Disposing flushes the spans to a collector that may not answer.
        }
    }

    public void Dispose()
    {
        _provider?.Shutdown(PatienceMs);
        _provider?.Dispose();
    }

    private TracerProvider Start(Uri endpoint)
    {
        OtlpExporterOptions options = new()
        {
            Endpoint = endpoint, Protocol = OtlpExportProtocol.HttpProtobuf, TimeoutMilliseconds = PatienceMs,
        };
        ResourceBuilder resource = ResourceBuilder.CreateEmpty()
            .AddService("cairn-osd", fsid.ToString(), ProgramVersion.Text, serviceInstanceId: whoami.ToString())
            .AddAttributes([new("host.name", Environment.MachineName)]);
        return Sdk.CreateTracerProviderBuilder()
            .AddSource(OsdSpans.SourceName)
            .SetSampler(new AlwaysOnSampler()) // OsdSpans has chosen already.
            .SetResourceBuilder(resource)
            .AddProcessor(new BatchActivityExportProcessor(new TellingExporter(options, logger), QueuedMax, SendEveryMs))
            .Build();
    }

    /// <summary>The library's exporter fails silently. This one logs when exports begin to fail.</summary>
    private sealed class TellingExporter : OtlpTraceExporter
    {
        private readonly string _collector;
        private readonly ILogger _logger;
        private bool _hasFailed;

        public TellingExporter(OtlpExporterOptions options, ILogger logger)
            : base(options) => (_collector, _logger) = (options.Endpoint.Authority, logger);

        public override ExportResult Export(in Batch<Activity> activityBatch)
        {
            ExportResult result = base.Export(activityBatch);
            if (result == ExportResult.Failure && !_hasFailed)
            {
                _logger.SpansLost(_collector);
            }

            _hasFailed = result == ExportResult.Failure;
            return result;
        }
    }
}
