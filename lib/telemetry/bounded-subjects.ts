const maxSubjects = 200;

/**
 * Bounds the cardinality of the subject label, for apps that use a subject per event. The first 200 subjects keep their
 * name, and the rest are reported as `other`.
 */
export class BoundedSubjects {
  private readonly known = new Set<string>();

  toLabel(subject: string): string {
    if (this.known.has(subject)) return subject;
    if (this.known.size >= maxSubjects) return 'other';
    this.known.add(subject);
    return subject;
  }
}
