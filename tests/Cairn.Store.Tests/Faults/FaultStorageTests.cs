namespace Cairn.Store.Tests.Faults;

public sealed class FaultStorageTests
{
    /// <summary>A store creates WAL files in the background while tests inspect the disk.</summary>
    [Fact]
    public async Task Copying_a_disk_that_is_in_use_gives_a_consistent_snapshot()
    {
        var disk = new FaultStorage();
        using var copied = new CancellationTokenSource();
        CancellationToken enough = copied.Token;
        Task writing = Task.Run(() =>
        {
            for (int i = 0; !enough.IsCancellationRequested; i++)
            {
                disk.Open($"{i:d9}", create: true).Dispose();
                disk.Delete($"{i - 100:d9}");
            }
        });
        disk.WaitForEvents(1000, Hang.Limit);
        try
        {
            for (int copy = 0; copy < 1000; copy++)
            {
                int[] names = [.. disk.Copy().Names.Keys.Select(int.Parse).Order()];
                Assert.Equal(Enumerable.Range(names[0], names.Length), names);
            }
        }
        finally
        {
            await copied.CancelAsync();
            await writing;
        }
    }
}
