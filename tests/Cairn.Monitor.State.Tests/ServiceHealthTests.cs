using Cairn.Maps.Auth;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Tests;

public sealed class ServiceHealthTests
{
    private readonly World _world = World.WithOsds(3);

    [Fact]
    public void A_silent_backup_service_is_reported_once_its_client_exists_and_the_leader_has_had_time_to_hear_from_it()
    {
        ServiceReport healthy = new(ClientCaps.BackupService, "a", []),
            gateway = new("client.s3", "a", ["x"]);
        Assert.Empty(Evaluate(leaderForMs: 61_000));
        _world.Command(
            new()
            {
                AuthAdd = new()
                {
                    Entity = ClientCaps.BackupService,
                    Caps = new() { Mon = "allow rx" },
                },
            }
        );

        Assert.Empty(Evaluate(leaderForMs: 1000));
        Assert.Empty(Evaluate(leaderForMs: 61_000, healthy));
        Assert.Equal(["BACKUP_SERVICE_DOWN", "GATEWAY_ERROR"], Evaluate(leaderForMs: 61_000, gateway));
        Assert.Equal(["BACKUP_FAILING"], Evaluate(leaderForMs: 61_000, healthy with { Problems = ["late"] }));
    }

    private string[] Evaluate(long leaderForMs, params ServiceReport[] reports) =>
        [
            .. HealthEvaluator
                .Evaluate(
                    new(_world.State, _world.Map, [], new ClusterStats(), ["a"], ["a"], 3, leaderForMs)
                    {
                        ServiceReports = reports,
                    }
                )
                .Checks.Select(static check => check.Code)
                .Intersect(["BACKUP_SERVICE_DOWN", "BACKUP_FAILING", "GATEWAY_ERROR"])
                .Order(),
        ];
}
