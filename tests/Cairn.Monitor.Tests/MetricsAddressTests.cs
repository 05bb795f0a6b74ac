using Cairn.Configuration;
using Cairn.Daemons.Metrics;
using Cairn.Hosting.Options;

namespace Cairn.Monitor.Tests;

public sealed class MetricsAddressTests
{
    [Theory]
    [InlineData("10.0.0.1:3300", "10.0.0.1:9283")]
    [InlineData("[fd00::1]:3300", "[fd00::1]:9283")]
    [InlineData("host1:3300", "host1:9283")]
    [InlineData("127.0.0.1:3300", "127.0.0.1:0")]
    [InlineData("localhost:3300", "localhost:0")]
    public void Metrics_are_served_on_the_gRPC_host_at_a_separate_port_by_default(string grpc, string metrics) =>
        Assert.Equal(metrics, MetricsEndpoint.GetDefaultAddress(HostPort.Parse(grpc), 9283).ToString());

    [Theory]
    [InlineData("metrics_addr", "10.0.0.9:9400", "10.0.0.9:9400")]
    [InlineData("metrics", "false", "")]
    [InlineData("log_level", "info", "10.0.0.1:9283")]
    public void The_configuration_overrides_the_default_metrics_address(string option, string value, string metrics)
    {
        CairnConfig config = KnownOptions.LoadConfig(path: null, "mon.a", [KeyValuePair.Create(option, value)]);
        Assert.Equal(metrics, $"{MetricsEndpoint.GetConfiguredAddress(config, HostPort.Parse("10.0.0.1:3300"), 9283)}");
    }

    [Theory]
    [InlineData("0.0.0.0:9283", "10.0.0.1:9283")]
    [InlineData("[::]:9283", "10.0.0.1:9283")]
    [InlineData("10.0.0.9:9283", "10.0.0.9:9283")]
    public void Prometheus_is_given_an_address_that_it_can_connect_to(string bound, string advertised) =>
        Assert.Equal(advertised, MetricsEndpoint.GetAdvertisedAddress(HostPort.Parse(bound), "10.0.0.1").ToString());
}
