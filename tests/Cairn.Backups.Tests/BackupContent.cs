using Cairn.Volumes.Copying;

namespace Cairn.Backups.Tests;

internal static class BackupContent
{
    /// <summary>Returns the data that a restore would write, in ascending order.</summary>
    public static IAsyncEnumerable<(long Offset, ReadOnlyMemory<byte> Data)> ReadAsync(
        this BackupRepository repository,
        BackupInfo backup,
        long startOffset = 0
    )
    {
        ExtentSource source = repository.CreateSource(backup, startOffset);
        return source.ListBatches(CancellationToken.None).Select(static batch => (batch.Offset, batch.Data));
    }
}
