using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Volumes.Tests;

public sealed class PublicationTests
{
    private const string Node = "client.node";

    [Fact]
    public void A_read_of_inherited_data_fails_once_its_clone_is_unpublished() =>
        Simulate(async world =>
        {
            await world.CreateCloneAsync();
            VolumeProcess node = await AddNodeAsync(world);
            await world.Pool.Provisioning.PublishAsync("c", new VolumePublication(Node));
            await using Volume clone = await node.Pool.OpenAsync("c");
            await WriteAsync(clone, 0, 1);

            // The owner of the lock knows that the clone lacks this object, so the read goes directly to the parent.
            world.BlockOsds(node.Process);
            Task read = ReadBlockAsync(clone, ObjectSize);
            await world.Pool.Provisioning.UnpublishAsync("c");
            world.UnblockAll();

            await FailsAsync(ErrorCode.VolumeInvalidated, read);
        });

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Publishing_fences_a_writer_that_is_cut_off_from_the_monitors(bool isReadOnly) =>
        Simulate(async world =>
        {
            await AddNodeAsync(world);
            (VolumeProcess writer, Volume volume) = await StartWriterAsync(world);
            world.BlockMonitors(writer.Process);
            await world.DelayAsync(45);

            await world.Pool.Provisioning.PublishAsync("v", new VolumePublication(Node, isReadOnly));
            await world.DelayAsync(1);
            Task write = WriteAsync(volume, 0, 2);
            await world.DelayAsync(1);
            world.UnblockAll();

            await FailsAsync(ErrorCode.VolumeFenced, write);
            AssertBytes(Bytes(1, ObjectSize), await world.ReadAsync());
        });

    [Theory]
    [InlineData(false, 3)]
    [InlineData(true, 25)]
    public void After_a_monitor_recovery_publishing_waits_for_the_writer(bool isStrict, int silentSeconds) =>
        Simulate(async world =>
        {
            await AddNodeAsync(world);
            (VolumeProcess writer, Volume volume) = await StartWriterAsync(world);
            await world.Pool.UpdateAsync("v", new VolumeSettings { HasStrictLock = isStrict });
            world.BlockMonitors(writer.Process);
            world.Cluster.Monitor.Recover(new SeededRandom(1), loadMaxUs: 0);
            await world.DelayAsync(2);

            VolumeProcess controller = await world.AddHostAsync("controller");
            Task publishing = controller.Pool.Provisioning.PublishAsync("v", new VolumePublication(Node));
            await world.DelayAsync(silentSeconds);
            world.UnblockAll();

            await FailsAsync(ErrorCode.VolumeInUse, publishing, "hypervisor");
            await WriteAsync(volume, 0, 2);
        });

    private static async Task ReadBlockAsync(Volume volume, long offset) =>
        await volume.ReadAsync(offset, new byte[Block]);

    /// <summary>Creates "v", which is filled with ones, and has another process acquire its lock.</summary>
    private static async Task<(VolumeProcess Writer, Volume Volume)> StartWriterAsync(SimulatedVolumes world)
    {
        await world.CreateFilledAsync(1, objects: 1);
        VolumeProcess writer = await world.AddHostAsync("hypervisor");
        Volume volume = await writer.Pool.OpenAsync("v");
        await WriteAsync(volume, 0, 1);
        return (writer, volume);
    }

    private static async Task<VolumeProcess> AddNodeAsync(SimulatedVolumes world)
    {
        await world.RunAsync(SimCommands.AddVolumeHost(Node));
        return await world.AddHostAsync("node", Node);
    }
}
