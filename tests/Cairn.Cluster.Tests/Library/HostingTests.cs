using System.Diagnostics;
using Cairn.Client;
using Cairn.Client.DependencyInjection;
using Cairn.Cluster.Tests.Harness;
using Cairn.Testing;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using OpenTelemetry;
using OpenTelemetry.Trace;

namespace Cairn.Cluster.Tests.Library;

/// <summary>
/// Cairn.Testing and Cairn.Client.DependencyInjection. <c>scripts/soak nuget</c> tests their packages.
/// </summary>
public sealed class HostingTests
{
    private static readonly EmbeddedClusterOptions Small = new() { Executable = CairnExecutable.GetPath("cairn") };

    [Fact]
    public async Task An_application_uses_keyed_clients_a_health_check_and_tracing_on_an_embedded_cluster_that_leaves_nothing()
    {
        await using EmbeddedCluster cluster = await EmbeddedCluster.StartAsync(Small);
        IConfiguration section = new ConfigurationBuilder()
            .AddInMemoryCollection(cluster.GetConfiguration())
            .Build()
            .GetSection("Cairn");
        IServiceCollection services = new ServiceCollection()
            .AddLogging()
            .AddCairnClient(section)
            .AddCairnClient(_ => cluster.ClientOptions, "second");
        services
            .AddHealthChecks()
            .AddCairn("data", timeout: Hang.Limit)
            .AddCairn("missing", "second", timeout: Hang.Limit);
        using (ServiceProvider provider = services.BuildServiceProvider())
        using (Sdk.CreateTracerProviderBuilder().AddCairnInstrumentation().Build())
        {
            Assert.True(new ActivitySource("Cairn.Client").HasListeners());
            Assert.Same(provider.GetRequiredService<CairnClient>(), provider.GetRequiredService<ICairnClient>());
            await (await provider.GetRequiredKeyedService<ICairnClient>("second").OpenPoolAsync("data")).CreateAsync(
                "o",
                exclusive: true
            );
            Assert.NotSame(
                provider.GetRequiredService<ICairnClient>(),
                provider.GetRequiredKeyedService<ICairnClient>("second")
            );
            var health = (await provider.GetRequiredService<HealthCheckService>().CheckHealthAsync()).Entries;
            Assert.Equal(
                (HealthStatus.Healthy, HealthStatus.Unhealthy),
                (health["cairn"].Status, health["cairn-second"].Status)
            );
        }

        Assert.Equal("o\n", await cluster.RunAsync(["ls", "-p", "data"]));
        Assert.Equal(
            "POOL_EXISTS",
            (await Assert.ThrowsAnyAsync<CairnException>(() => cluster.RunAsync(["pool", "create", "data"]))).Code
        );
        await cluster.DisposeAsync();
        Assert.False(Directory.Exists(Path.GetDirectoryName(cluster.ConfigFile)));
    }

    [Fact]
    public async Task An_embedded_cluster_reports_an_invalid_option() =>
        Assert.Contains(
            "no_such_option",
            (
                await Assert.ThrowsAsync<CairnException>(() =>
                    EmbeddedCluster.StartAsync(
                        Small with
                        {
                            Settings = new Dictionary<string, string> { ["no_such_option"] = "1" },
                        }
                    )
                )
            ).Message,
            StringComparison.Ordinal
        );

    [Theory]
    [InlineData("Monitor", "10.0.0.1")]
    [InlineData("OperationTimeout", "30")]
    [InlineData("Fsid", "x")]
    public void An_invalid_configuration_key_is_named(string key, string value)
    {
        IConfiguration configuration = new ConfigurationBuilder()
            .AddInMemoryCollection([new("Entity", "client.a"), new(key, value)])
            .Build();
        using ServiceProvider provider = new ServiceCollection().AddCairnClient(configuration).BuildServiceProvider();
        Assert.Contains(
            $"'{key}'",
            Assert.Throws<CairnException>(provider.GetRequiredService<ICairnClient>).Message,
            StringComparison.Ordinal
        );
    }
}
