using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using OpenTelemetry.Metrics;
using OpenTelemetry.Trace;

namespace Cairn.Client.DependencyInjection;

/// <summary>Registers Cairn clients, their health check and their telemetry.</summary>
public static class CairnExtensions
{
    private const string TelemetryName = "Cairn.Client";

    private static readonly TimeSpan DefaultHealthCheckTimeout = TimeSpan.FromSeconds(5);

    /// <summary>
    /// Registers one client as <see cref="ICairnClient"/> and <see cref="CairnClient"/>, unless one with this key is
    /// registered. It logs through the host, connects on first use, and is disposed with the container.
    /// </summary>
    /// <param name="services">The container.</param>
    /// <param name="configuration">
    /// A section whose keys are the properties of <see cref="CairnClientOptions"/>. It is read when the client is first
    /// resolved, which throws a <see cref="CairnException"/> for an unknown key or an invalid value.
    /// </param>
    /// <param name="serviceKey">
    /// The key of a keyed service, for applications that use several clusters or identities.
    /// </param>
    /// <returns>The container.</returns>
    public static IServiceCollection AddCairnClient(
        this IServiceCollection services,
        IConfiguration configuration,
        object? serviceKey = null
    )
    {
        ArgumentNullException.ThrowIfNull(configuration);
        return services.AddCairnClient(_ => OptionsBinder.Bind(configuration), serviceKey);
    }

    /// <inheritdoc cref="AddCairnClient(IServiceCollection, IConfiguration, object)"/>
    /// <param name="services">The container.</param>
    /// <param name="getOptions">Returns the options when the client is first resolved.</param>
    /// <param name="serviceKey">
    /// The key of a keyed service, for applications that use several clusters or identities.
    /// </param>
    public static IServiceCollection AddCairnClient(
        this IServiceCollection services,
        Func<IServiceProvider, CairnClientOptions> getOptions,
        object? serviceKey = null
    )
    {
        ArgumentNullException.ThrowIfNull(getOptions);
        services.TryAddKeyedSingleton(serviceKey, (provider, _) => CreateClient(provider, getOptions(provider)));
        services.TryAddKeyedSingleton<ICairnClient>(serviceKey, (provider, _) =>
            provider.GetRequiredKeyedService<CairnClient>(serviceKey)
        );
        return services;
    }

    /// <summary>Adds a check that the monitors have a quorum and accept the client.</summary>
    /// <param name="builder">The application's health checks.</param>
    /// <param name="pool">
    /// If specified, the check also reads from one PG of this pool, in its default namespace.
    /// </param>
    /// <param name="serviceKey">The client's key.</param>
    /// <param name="name">The name of the check. The default is "cairn", followed by the key.</param>
    /// <param name="failureStatus">
    /// The status after a failure. The default is <see cref="HealthStatus.Unhealthy"/>.
    /// </param>
    /// <param name="tags">Tags by which endpoints select checks.</param>
    /// <param name="timeout">How long to wait for the cluster. The default is 5 seconds.</param>
    /// <returns>The builder.</returns>
    public static IHealthChecksBuilder AddCairn(
        this IHealthChecksBuilder builder,
        string? pool = null,
        object? serviceKey = null,
        string? name = null,
        HealthStatus? failureStatus = null,
        IEnumerable<string>? tags = null,
        TimeSpan? timeout = null
    )
    {
        ArgumentNullException.ThrowIfNull(builder);

        name ??= serviceKey is null ? "cairn" : $"cairn-{serviceKey}";
        timeout ??= DefaultHealthCheckTimeout;
        return builder.Add(new HealthCheckRegistration(name, CreateCheck, failureStatus, tags, timeout));

        CairnHealthCheck CreateCheck(IServiceProvider provider) =>
            new(() => provider.GetRequiredKeyedService<ICairnClient>(serviceKey), pool);
    }

    /// <summary>Records a span for each operation.</summary>
    /// <param name="builder">The application's tracing.</param>
    /// <returns>The builder.</returns>
    public static TracerProviderBuilder AddCairnInstrumentation(this TracerProviderBuilder builder) =>
        builder.AddSource(TelemetryName);

    /// <summary>Records the clients' metrics.</summary>
    /// <param name="builder">The application's metrics.</param>
    /// <returns>The builder.</returns>
    public static MeterProviderBuilder AddCairnInstrumentation(this MeterProviderBuilder builder) =>
        builder.AddMeter(TelemetryName);

    /// <summary>Creates a client that logs through the host, unless its options have a logger factory.</summary>
    private static CairnClient CreateClient(IServiceProvider provider, CairnClientOptions options)
    {
        if (options.LoggerFactory is NullLoggerFactory)
        {
            ILoggerFactory? hostLoggerFactory = provider.GetService<ILoggerFactory>();
            if (hostLoggerFactory is not null)
            {
                options = options with { LoggerFactory = hostLoggerFactory };
            }
        }

        return new CairnClient(options);
    }
}
