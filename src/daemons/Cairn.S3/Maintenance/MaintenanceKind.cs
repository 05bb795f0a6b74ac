namespace Cairn.S3.Maintenance;

/// <summary>The kinds of maintenance. Each has its own operations, so that neither waits for the other.</summary>
internal enum MaintenanceKind
{
    Garbage,
    Lifecycle,
}
