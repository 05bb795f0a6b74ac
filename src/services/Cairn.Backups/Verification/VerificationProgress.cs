namespace Cairn.Backups.Verification;

/// <summary>
/// Estimates how much of a verification is done. The amount of data is not known in advance, so all backups count
/// equally, and so do the segments of one. Only calls of <see cref="AddBytes"/> may be concurrent.
/// </summary>
/// <param name="caller">Receives each number of bytes that has been checked.</param>
/// <param name="report">Receives the units that are done, their total, and all bytes so far.</param>
internal sealed class VerificationProgress(IProgress<long>? caller, Action<long, long, long> report)
{
    private const long UnitsPerBackup = 1000;

    private long _totalUnits;
    private long _unitsOfFinishedBackups;
    private long _unitsOfCurrentBackup;
    private long _bytes;

    public void AddBackup()
    {
        _totalUnits += UnitsPerBackup;
        Report();
    }

    public void AddBytes(long count)
    {
        Interlocked.Add(ref _bytes, count);
        caller?.Report(count);
        Report();
    }

    public void SetSegments(int done, int total)
    {
        _unitsOfCurrentBackup = UnitsPerBackup * done / total;
        Report();
    }

    public void FinishBackup()
    {
        _unitsOfFinishedBackups += UnitsPerBackup;
        _unitsOfCurrentBackup = 0;
        Report();
    }

    private void Report() =>
        report(_unitsOfFinishedBackups + _unitsOfCurrentBackup, _totalUnits, Interlocked.Read(ref _bytes));
}
