using System.Text.Json.Nodes;
using Cairn.Admin.Operations;
using Cairn.Maps.Commands;

namespace Cairn.Cluster.Tests.Operations;

/// <summary>Starts every kind of operation with real processes, and lists, cancels, kills and resumes it.</summary>
public sealed class EveryOperationTests
{
    public static TheoryData<OperationType> Types => [.. OperationScenarios.Table.Keys];

    [Fact]
    public void The_table_has_every_kind()
    {
        IEnumerable<OperationKind> kinds = Enum.GetValues<OperationKind>().Except([OperationKind.Unspecified]);
        IEnumerable<OperationType> covered = OperationScenarios.Table.Keys.Order();
        Assert.Equal(kinds.Select(static k => $"{k}={k:D}"), covered.Select(static t => $"{t}={t:D}"));
    }

    [Theory]
    [Soak]
    [MemberData(nameof(Types))]
    public async Task An_operation_is_listed_canceled_killed_and_resumed(OperationType type)
    {
        OperationRow row = OperationScenarios.Table[type];
        int osds = row.Successor == Successor.Leader ? 2 : row.Replicas;
        await using OperationCluster cluster = await OperationCluster.StartAsync(osds, row.Replicas);
        await using OperationScenarios scenarios = new(cluster);

        Scenario canceled = await scenarios.PrepareAsync(row, "canceled");
        await canceled.Hold();
        await ListAndCancelAsync(cluster, type, canceled);
        Assert.Equal(canceled.IfCanceled, await canceled.Read());

        Scenario killed = await scenarios.PrepareAsync(row, "killed");
        await killed.Hold();
        Task resuming = row.Successor switch
        {
            Successor.Leader => KillLeaderAsync(cluster, type, killed),
            Successor.Worker => KillWorkerAsync(cluster, type, killed),
            Successor.Gateway => KillGatewayAsync(cluster, type, killed),
            Successor.Repetition => KillAndRepeatAsync(cluster, type, killed),
            _ => KillCommandAsync(cluster, type, killed),
        };
        await resuming;
        Assert.Equal(killed.IfCompleted, await killed.Read());
        await killed.CheckCompleted();
    }

    private static async Task ListAndCancelAsync(OperationCluster cluster, OperationType type, Scenario scenario)
    {
        using BackgroundCommand command = new(cluster.Cluster, scenario.Command, scenario.Variables);
        OperationInfo operation = await cluster.WaitForStartAsync(type, command);

        JsonArray listed = JsonNode.Parse(await cluster.RunAsync("operation ls --format json"))!.AsArray();
        JsonNode entry = listed.Single(o => (ulong)o!["id"]! == operation.Id)!;
        Assert.Equal("running", (string?)entry["state"]);
        Assert.Equal(new OperationRecord { Kind = (OperationKind)type }.KindName, (string?)entry["type"]);

        await cluster.RunAsync($"operation cancel {operation.Id} --no-wait");
        if (type == OperationType.S3Maintenance)
        {
            // The gateway would collect the garbage in its next pass.
            await command.WaitForOutputAsync($"operation {operation.Id} did not complete");
            command.Kill();
        }

        await command.WaitForExitAsync();
        bool waitsForResult =
            type is not (OperationType.Drain or OperationType.RotateCa or OperationType.S3Maintenance);
        if (waitsForResult)
        {
            ErrorAssert.Mentions(command.Output, ErrorCode.OperationCanceled.GetName());
        }

        await scenario.Release();
        await cluster.WaitAsync(operation.Id, OperationState.Canceled);
    }

    private static async Task<OperationInfo> StartAndKillAsync(
        OperationCluster cluster,
        OperationType type,
        string line
    )
    {
        using BackgroundCommand command = new(cluster.Cluster, line);
        return await cluster.WaitForStartAsync(type, command);
    }

    private static async Task KillLeaderAsync(OperationCluster cluster, OperationType type, Scenario scenario)
    {
        OperationInfo operation = await StartAndKillAsync(cluster, type, scenario.Command);
        await cluster.Cluster.DevAsync("kill", "mon.a");
        await cluster.Cluster.DevAsync("start", "mon.a");

        await cluster.RunAsync($"operation resume {operation.Id} --no-wait");
        await scenario.Release();
        await scenario.Finish();
        await cluster.RunAsync($"operation wait {operation.Id}");
    }

    private static async Task KillWorkerAsync(OperationCluster cluster, OperationType type, Scenario scenario)
    {
        await cluster.AddClientAsync("owner", "allow *");
        OperationInfo operation = await StartAndKillAsync(cluster, type, $"{scenario.Command} --id owner");
        operation = await cluster.WaitForNextRunnerAsync(operation);
        await BackgroundCommand.SignalAsync(OperationCluster.GetRunnerId(operation), "KILL");
        await cluster.WaitForNextRunnerAsync(operation);

        // Revoking its owner's key makes the operation fail, so that it has to be resumed.
        await cluster.RunAsync("auth revoke client.owner --yes-i-really-mean-it");
        await cluster.WaitAsync(operation.Id, OperationState.Failed);
        await scenario.Release();
        await cluster.RunAsync("auth issue client.owner --yes-i-really-mean-it");
        await cluster.RunAsync($"operation resume {operation.Id} --id owner");
    }

    private static async Task KillGatewayAsync(OperationCluster cluster, OperationType type, Scenario scenario)
    {
        OperationInfo operation = await StartAndKillAsync(cluster, type, scenario.Command);
        await cluster.WaitAsync(operation.Id, OperationState.Queued);
        await cluster.RunAsync($"operation resume {operation.Id} --no-wait");
        await scenario.Release();

        using BackgroundCommand next = new(cluster.Cluster, scenario.Command);
        await cluster.WaitAsync(operation.Id, OperationState.Completed);
    }

    private static async Task KillAndRepeatAsync(OperationCluster cluster, OperationType type, Scenario scenario)
    {
        using BackgroundCommand first = new(cluster.Cluster, scenario.Command, scenario.Variables);
        OperationInfo operation = await cluster.WaitForStartAsync(type, first);
        first.Kill();
        await cluster.WaitAsync(operation.Id, OperationState.Interrupted);
        await scenario.Release();

        using BackgroundCommand repeated = new(cluster.Cluster, scenario.Command, scenario.Variables);
        Assert.True(await repeated.WaitForExitAsync() == 0, repeated.Output);
        await cluster.WaitAsync(operation.Id, OperationState.Completed);
    }

    private static async Task KillCommandAsync(OperationCluster cluster, OperationType type, Scenario scenario)
    {
        OperationInfo operation = await StartAndKillAsync(cluster, type, scenario.Command);
        await cluster.WaitAsync(operation.Id, OperationState.Interrupted);
        await scenario.Release();

        string resume = $"operation resume {operation.Id} --format json";
        if (scenario.File is not null)
        {
            string option = type == OperationType.Export ? "--to" : "--from";
            resume += $" {option} {scenario.File}";
        }

        JsonNode result = JsonNode.Parse(await cluster.RunAsync(resume))!;
        Assert.Equal("completed", (string?)result["state"]);
        Assert.Equal(type != OperationType.ImportDiff, (ulong)result["id"]! == operation.Id);
    }
}
