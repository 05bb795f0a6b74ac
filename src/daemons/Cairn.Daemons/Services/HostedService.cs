using Cairn.Configuration;
using Cairn.Daemons.Certificates;
using Cairn.Daemons.Metrics;
using Cairn.Hosting;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;
using Cairn.Metrics;

namespace Cairn.Daemons.Services;

/// <summary>
/// The part of <see cref="DaemonHost"/> for the daemons that are clients of the cluster: their served certificate,
/// their metrics, their registration and their crash reports. All of it runs in the background, so a service never
/// waits for the monitors because of it.
/// </summary>
public sealed class HostedService
{
    private readonly DaemonHost _host;
    private readonly CrashReporter? _crashes;
    private readonly List<MetricsEndpoint> _metricsEndpoints = [];
    private ServerCertificate? _certificate;
    private ServiceRegistrar? _registrar;

    internal HostedService(DaemonHost host, CairnConfig config)
    {
        _host = host;
        Config = config;
        StateDirectory = host.Arguments.GetValue(host.Description.Options.StateDirectory);
        if (StateDirectory is not null)
        {
            Directory.CreateDirectory(StateDirectory);
            _crashes = CrashReporter.Start(StateDirectory, config.Entity, host.Time);
        }
    }

    public CairnConfig Config { get; }

    /// <summary>The value of <c>--state-dir</c>, or null. Without it, a kill of the process goes unreported.</summary>
    public string? StateDirectory { get; }

    /// <summary>Loads the certificate for HTTPS, follows changes of its files, and reports on it in health.</summary>
    /// <inheritdoc cref="ServerCertificate.LoadAsync"/>
    public async Task<ServerCertificate> LoadCertificateAsync(string certificatePath, string keyPath)
    {
        ServerCertificate certificate = await ServerCertificate.LoadAsync(certificatePath, keyPath, _host.Logger);
        _certificate = certificate;
        _host.RunInBackground(stopping => certificate.RunAsync(_host.Time, stopping));
        return certificate;
    }

    /// <summary>Starts to serve the metrics and to report to the monitors. It is called once.</summary>
    public void Register(ServiceDescription service)
    {
        foreach (HostPort address in _host.Arguments.GetValue(_host.Description.Options.Metrics) ?? [])
        {
            ServeMetrics(address, service);
        }

        ServiceInstance instance = new()
        {
            Kind = service.Kind,
            Host = Environment.MachineName,
            Addresses = { service.Addresses },
            Version = ReleaseVersion.Text,
            IsPermanent = _host.IsSystemdUnit,
        };
        ServiceRegistrar registrar = new(Config, instance, () => GetCondition(service), _host.Time, _host.Logger);
        _registrar = registrar;

        _host.RunInBackground(stopping => registrar.RunAsync(isCleanStop: () => !_host.HasFailed, stopping));
        _host.RunInBackground(stopping => SendEarlierCrashAsync(registrar, stopping));
    }

    /// <summary>Records a bug for the next start or, without a state directory, sends it now.</summary>
    internal async Task ReportBugAsync(Exception bug)
    {
        if (StateDirectory is not null)
        {
            CrashReporter.Write(StateDirectory, Config.Entity, bug, _host.Time);
        }
        else if (_registrar is not null)
        {
            CrashReport report = CrashReporter.Describe(Config.Entity, bug, _host.Time);
            await _registrar.TryReportCrashAtExitAsync(report);
        }
    }

    /// <summary>Records that the process is exiting in an orderly way.</summary>
    internal void EndCrashDetection() => _crashes?.Dispose();

    private static MetricsReply CollectMetrics(ServiceDescription service)
    {
        MetricPage page = service.CollectMetrics();
        ProcessMetrics.AddTo(page, service.MetricsName);
        return MetricsReply.FromPages(page);
    }

    private void ServeMetrics(HostPort address, ServiceDescription service)
    {
        Dictionary<string, Func<CancellationToken, Task<MetricsReply>>> pages = new()
        {
            ["/metrics"] = _ => Task.FromResult(CollectMetrics(service)),
        };
        MetricsEndpoint endpoint = new(address.Host, () => address, pages, _host.Time, _host.Logger);
        _metricsEndpoints.Add(endpoint);
        _host.RunInBackground(endpoint.RunAsync);
    }

    private async Task SendEarlierCrashAsync(ServiceRegistrar registrar, CancellationToken stopping)
    {
        if (_crashes is null)
        {
            return;
        }

        // The monitors accept a client's crash report only if it has a registered service.
        await registrar.Registered.WaitAsync(stopping);
        await _crashes.SendAsync(registrar.ReportCrashAsync, stopping);
    }

    private ServiceCondition GetCondition(ServiceDescription service)
    {
        IEnumerable<string> metricsProblems = _metricsEndpoints.Select(static endpoint => endpoint.Problem);
        ServiceCondition condition = new()
        {
            MetricsProblem = metricsProblems.FirstOrDefault(static problem => problem.Length > 0, ""),
            ServedCertificatePath = _certificate?.CertificatePath ?? "",
            ServedCertificateExpiryUnixMs = _certificate?.Expiry.ToUnixTimeMilliseconds() ?? 0,
        };

        string? certificateProblem = _certificate?.Problem;
        if (certificateProblem is not null)
        {
            condition.Problems.Add(certificateProblem);
        }

        condition.Problems.AddRange(service.GetProblems());

        // The duration is left out, because every change of the condition causes a report.
        foreach (ClientExcess excess in service.GetClientExcesses())
        {
            condition.ClientExcesses.Add(new ClientExcess { Client = excess.Client, Resource = excess.Resource });
        }

        return condition;
    }
}
