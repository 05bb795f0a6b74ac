using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;

namespace Cairn.Monitor.State.Tests;

public sealed class ClientExcessHealthTests
{
    [Fact]
    public void A_client_that_keeps_exceeding_limits_is_named_once_and_gets_remedies()
    {
        MonitorStat stat = new()
        {
            ClientExcesses =
            {
                new ClientExcess { Client = "client.app", Resource = "gRPC calls" },
                new ClientExcess { Client = "client.app", Resource = "CPU time" },
                new ClientExcess { Client = "client.app --all", Resource = "CPU time" },
            },
        };
        HealthInput input = RemedyExamples.CreateInput(RemedyExamples.CreateWorld(), "active+clean") with
        {
            MonitorStats = new Dictionary<string, MonitorStat> { ["a"] = stat },
        };

        HealthCheck check = HealthEvaluator.Evaluate(input).Checks.Single(c => c.Code == "CLIENT_EXCEEDS_LIMITS");

        Assert.Equal(["client.app keeps exceeding the limit on gRPC calls (mon.a); CPU time (mon.a)"], check.Detail);
        Assert.Contains("cairn auth revoke client.app", RemedyTests.Render(check), StringComparison.Ordinal);
    }
}
